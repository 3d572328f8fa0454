package cluster

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// shareSignatures has the new requests of a step share their signature, in half of all runs, and once the client's
// policy allows it. Each client has one session, so a request that is never sent stands for those of its others.
func (c *client) shareSignatures() {
	_, delegates := c.signer.(auth.Delegator)
	shares := c.w.seed%2 == 1 && !delegates && protocol.Has(c.table.Policy().Protocol, protocol.SharedSignatures)
	var fresh []*wire.Frame
	for _, s := range c.effects.Sends {
		if _, number, ok := message.RequestOf(s.Frame); ok && number > c.launched {
			c.launched = number
			fresh = append(fresh, s.Frame)
		}
	}
	if shares && len(fresh) > 0 {
		c.w.signWithAnother(c.signer, fresh...)
	}
}

func (w *world) signWithAnother(s auth.Signer, requests ...*wire.Frame) {
	w.Coverage["shared signatures"]++
	other := wire.Encode(requests[0].Header, []byte("for another keyspace"))
	wire.SignTogether(append(requests, other), s.Sign)
}

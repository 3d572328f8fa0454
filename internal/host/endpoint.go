package host

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// endpoint is a replica as the others see it: its place in the present epoch, its clock, and
// where its frames and events go. A Host or a Learner writes it, and their parts read it.
type endpoint struct {
	cfg     *message.Config // of the present epoch
	self    int             // in it; -1 without a seat
	retired bool            // it was a member, and was replaced
	now     message.Ticks
	outbox  Outbox
	onEvent func(pbft.Event) // may be nil
}

func (e *endpoint) event(ev pbft.Event) {
	if e.onEvent != nil {
		e.onEvent(ev)
	}
}

// refuse sends a control.Refusal, unless the reason is Allowed, and reports whether it did.
func (e *endpoint) refuse(client auth.PublicKey, nonce uint64, keyspace []byte, reason control.Reason) bool {
	if reason != control.Allowed {
		e.outbox.ToClient(client, control.Packet{Group: e.cfg.Group, Nonce: nonce, Body: &control.Refusal{Reason: reason, Keyspace: keyspace}}.Frame(e.cfg.Cluster))
	}
	return reason != control.Allowed
}

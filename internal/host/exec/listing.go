package exec

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
)

// answerListing answers a control.ListKeyspaces, ListEvents or GetLieProof, and anything else with nil.
// It writes no row, and adds its cost to t.
func (c *controlled) answerListing(t *tracked, principal auth.PublicKey, raw []byte) []byte {
	if _, tag := control.PeekOp(raw); tag == control.TagListEvents {
		return c.state.ListEvents(c.x.env(t), principal, raw)
	} else if tag == control.TagGetLieProof {
		return c.state.ReadLieProof(c.x.env(t), principal, raw)
	} else if tag != control.TagListKeyspaces {
		return nil
	}
	op, err := control.DecodeOp(c.x.epoch.Config.Group, raw)
	if err != nil {
		return nil
	}
	served, client := c.state.Served(), c.state.Policy.Client(principal)
	visible := func(k control.KeyspaceUsage) bool {
		return served.Has(uint64(binary.BigEndian.Uint32(k.Hash[:]))) && (client == nil || client.May([]byte(k.Name), 0))
	}
	var page control.KeyspacePage
	if q := op.(*control.ListKeyspaces); !q.Only {
		page = t.listKeyspaces(q.From, visible)
	} else if !isInternal(q.From) {
		if k := t.describeKeyspace(q.From); visible(k) {
			page.Keyspaces = append(page.Keyspaces, k)
		}
	}
	return page.Encode()
}

// Listing answers what answerListing does from the executed state, and returns the cost of that.
// The group must have a control state.
func (x *Executor) Listing(client auth.PublicKey, op []byte) (result []byte, cost int) {
	t := x.track()
	result = (&controlled{x, x.Control()}).answerListing(t, client, op)
	return result, t.cost
}

package exec

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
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

// readListing is answerListing within the budget for unordered reads. Only the first
// operation of a read may list, so that the answer fits in a frame.
func (c *controlled) readListing(client auth.PublicKey, op []byte) message.ReadItem {
	if c.x.readsLeft < 0 {
		return message.ReadItem{Kind: message.ReadRetry}
	}
	t := c.x.track()
	result := c.answerListing(t, client, op)
	c.x.chargeQuery(client, seekCost+t.cost)
	if result == nil {
		return message.ReadItem{Kind: message.ReadRefused}
	}
	return message.ReadItem{Digest: message.ResultDigest(result), Full: true, Result: result}
}

// ListKeyspaces answers an operator or a client from the executed state alone, within the
// budget for unordered reads. The page is nil for other keys, and without a state.
func (x *Executor) ListKeyspaces(asker auth.PublicKey, from wire.Digest) (page []byte, busy bool) {
	s := x.Control()
	if s == nil || x.state.Partial || s.Policy.Client(asker) == nil && !slices.Contains(s.Policy.Operators, asker) {
		return nil, false
	}
	op := control.EncodeOp(x.epoch.Config.Group, &control.ListKeyspaces{From: from})
	item := (&controlled{x, s}).readListing(asker, op)
	return item.Result, item.Kind == message.ReadRetry
}

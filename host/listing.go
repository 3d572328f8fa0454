package host

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/pbft"
)

// answerListing answers a control.ListKeyspaces, and anything else with nil. It writes
// no row, and adds its cost to t.
func (h *Host) answerListing(t *tracked, principal auth.PublicKey, raw []byte) []byte {
	if _, tag := control.PeekOp(raw); tag != control.TagListKeyspaces {
		return nil
	}
	op, err := control.DecodeOp(h.cfg.Group, raw)
	if err != nil {
		return nil
	}
	s := h.controlled()
	served, client := s.Served(), s.Policy.Client(principal)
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
func (h *Host) readListing(d *pbft.DueRead) pbft.ReadItem {
	if h.readsLeft < 0 {
		return pbft.ReadItem{Kind: pbft.ReadRetry}
	}
	t := &tracked{store: h.rows, protocol: h.Protocol()}
	result := h.answerListing(t, d.Client, d.Read.Ops[0])
	if h.readsLeft -= seekCost + t.cost; result == nil {
		return pbft.ReadItem{Kind: pbft.ReadRefused}
	}
	return pbft.ReadItem{Digest: pbft.ResultDigest(result), Full: true, Result: result}
}

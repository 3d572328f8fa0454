package reads

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// readCluster answers a read of the cluster keyspace.
func (s *Server) readCluster(d pbft.Reading, items []message.ReadItem) {
	markAll(items, message.ReadRefused)
	state := s.x.Control()
	if state == nil {
		return
	}
	for i, op := range d.Read.Ops {
		if result := state.Read(op); result != nil {
			items[i] = message.ReadItem{Digest: message.ResultDigest(result), Full: true, Result: result}
		} else if i == 0 {
			items[i] = s.readListing(d.Client, op)
		}
	}
}

// readListing is exec.Executor.Listing within the budget. Only the first operation of a read may
// list, so that the answer fits in a frame.
func (s *Server) readListing(client auth.PublicKey, op []byte) message.ReadItem {
	if s.left < 0 {
		return message.ReadItem{Kind: message.ReadRetry}
	}
	result, cost := s.x.Listing(client, op)
	s.chargeQuery(client, exec.SeekCost+cost)
	if result == nil {
		return message.ReadItem{Kind: message.ReadRefused}
	}
	return message.ReadItem{Digest: message.ResultDigest(result), Full: true, Result: result}
}

// ListKeyspaces answers an operator or a client from the executed state alone, within the
// budget. The page is nil for other keys, and without a state.
func (s *Server) ListKeyspaces(asker auth.PublicKey, from wire.Digest) (page []byte, busy bool) {
	state := s.x.Control()
	if state == nil || state.Policy.Client(asker) == nil && !slices.Contains(state.Policy.Operators, asker) {
		return nil, false
	}
	item := s.readListing(asker, control.EncodeOp(s.x.Epoch().Config.Group, &control.ListKeyspaces{From: from}))
	return item.Result, item.Kind == message.ReadRetry
}

// Usage answers a client's control.UsageQuery as far as the replicated state tells, within the budget.
// It reports false if the client gets no answer.
func (s *Server) Usage(client auth.PublicKey, keyspace []byte) (control.UsageReport, bool) {
	x, at := s.x, s.x.Position()
	if at.Partial || s.left < 0 || !x.Listed(client) || x.FenceRead(client, keyspace) != control.Allowed {
		return control.UsageReport{}, false
	}
	rows := x.Rows(keyspace)
	k := rows.Describe()
	cost, _ := rows.Cost()
	s.chargeQuery(client, exec.SeekCost+cost)
	quota := x.NewCall(keyspace, client).Limits.QuotaBytes
	if x.BlockingQuota(client, keyspace) != nil { // gateways of every release raise their alarm if no room is left
		quota = max(k.Bytes, 1)
	}
	return control.UsageReport{Bytes: k.Bytes, QuotaBytes: quota, Executed: int64(at.Seq)}, true
}

// Permanence answers a client's control.PermanentQuery, or returns nil.
func (s *Server) Permanence(client auth.PublicKey, keyspace []byte) []byte {
	switch state := s.x.Control(); {
	case state == nil || !state.Policy.Client(client).May(keyspace, 0):
		return nil
	case state.Policy.Permanent.Covers(keyspace):
		return []byte(control.IsPermanent)
	}
	return []byte(control.NotPermanent)
}

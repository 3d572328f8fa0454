package reads

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/trail"
)

// Subscriptions are the reads that a subscription.Hub needs of the executed state.
type Subscriptions struct {
	server *Server
	source changes.Source
}

// Subscriptions returns them for a machine's source of changes.
func (s *Server) Subscriptions(source changes.Source) Subscriptions { return Subscriptions{s, source} }

// Authorize implements subscription.Replica. The audit log gets the opening as a read of changes.
func (r Subscriptions) Authorize(client auth.PublicKey, keyspace, op []byte, ranges []changes.Span, loggedIn bool) (
	g changes.Grant, head changes.Head, work int, ok bool) {
	x := r.server.x
	if bytes.Equal(keyspace, pbft.ClusterKeyspace) || !x.Listed(client) ||
		x.FenceRead(client, keyspace) != control.Allowed || x.Deleting(keyspace) {
		return g, head, 1, false
	}
	rows, call := x.Rows(keyspace), x.NewCall(keyspace, client)
	call.Op = op
	row, _ := rows.Get(r.source.HeadKey())
	head = r.source.DecodeHead(row)
	g, result, ok := r.source.Authorize(&rows, call, ranges, loggedIn)
	if !loggedIn {
		x.Observe(trail.Event{Kind: trail.Read, Client: client, Keyspace: keyspace, Op: op, Result: result,
			Number: uint64(head.Revision)})
	}
	work, _ = rows.Cost()
	return g, head, work, ok
}

// History implements subscription.Replica, within the round's budget.
func (r Subscriptions) History(client auth.PublicKey, keyspace []byte, from int64, previous bool, o changes.Observer) (
	work int, ok bool) {
	s := r.server
	s.reserveReads(client)
	rows := withBudget(s.x.Rows(keyspace), &s.left)
	ok = r.source.History(rows, s.x.NewCall(keyspace, client), from, previous, o)
	work, _ = rows.Cost()
	return work, ok && s.left >= 0
}

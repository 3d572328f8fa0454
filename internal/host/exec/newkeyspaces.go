package exec

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// newKeyspacesPerRecord scales the limit of newKeyspaces with SessionLimits.Records. It is 65,536 by default.
const newKeyspacesPerRecord = 256

// newKeyspaces counts the keyspaces that one client key was the first to use in this group, during
// one session expiry. Sessions are bounded for each keyspace, but even a read-only key or one above
// its quota could otherwise leave some under ever new names.
type newKeyspaces struct {
	since int64 // the time of a batch
	count int
}

func (n *newKeyspaces) Code(c *codec.Coder) {
	codec.Numbers(c, &n.since)
	codec.Numbers(c, &n.count)
}

func newKeyspacesKey(q *message.Request) []byte {
	return append([]byte{rowNewKeyspaces}, q.Client[:]...)
}

// newKeyspacesOf returns the count of a request's client, and reports whether the request adds to it.
func (x *Executor) newKeyspacesOf(sessions machine.Rows, q *message.Request, present int64) (n newKeyspaces, adds bool) {
	if !protocol.Has(machine.ProtocolOf(sessions), protocol.SessionSweeps) || bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return n, false
	}
	if _, used := sessions.Get(usageKey); used {
		return n, false
	}
	if raw, ok := x.track().groupSessions().Get(newKeyspacesKey(q)); ok {
		codec.MustDecode(raw, &n)
	}
	if max(present-n.since, n.since-present) > x.Sessions.Expiry {
		n = newKeyspaces{since: present}
	}
	return n, true
}

// tooManyKeyspaces reports whether the first request of a session must wait.
func (x *Executor) tooManyKeyspaces(sessions machine.Rows, q *message.Request, present int64) bool {
	n, adds := x.newKeyspacesOf(sessions, q, present)
	return adds && n.count >= newKeyspacesPerRecord*x.Sessions.Records
}

// countKeyspace precedes the first row of a session.
func (x *Executor) countKeyspace(sessions *scoped, q *message.Request) {
	if n, adds := x.newKeyspacesOf(sessions, q, sessions.t.present); adds {
		n.count++
		sessions.t.groupSessions().Set(newKeyspacesKey(q), codec.Encode(&n))
	}
}

package exec

import (
	"bytes"
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Editor changes a state other than by executing a batch. It is for package offline: in a running group,
// its writes would make the replica diverge. It keeps the protocol version that the state had when it was made.
type Editor struct {
	x *Executor
	t *tracked
}

// Edit returns an Editor of the executed state.
func (x *Executor) Edit() Editor { return Editor{x, x.track()} }

// Env returns the rows as package group sees them.
func (e Editor) Env() *group.Env { return e.x.env(e.t) }

// EachKeyspace visits the users' keyspaces by ascending hash. visit may write.
func (e Editor) EachKeyspace(visit func(hash wire.Digest)) { e.t.eachKeyspace(visit) }

// Stored returns the machine's rows of a keyspace, which must not be written.
func (e Editor) Stored(hash wire.Digest) machine.Rows { return e.t.scopeOf(hash, partMachine) }

// Change calls edit with the machine's rows of a keyspace, unless there are none, and accounts for its writes.
func (e Editor) Change(hash wire.Digest, edit func(machine.Rows)) {
	rows := e.t.scopeOf(hash, partMachine)
	if rows.empty() {
		return
	} else if e.t.has(protocol.Metering) {
		rows.usage = e.t.usageOf(hash)
	}
	edit(rows)
}

// Bump makes the versions of a keyspace jump, as a rollback does.
func (e Editor) Bump(m machine.Bumper, hash wire.Digest, b machine.Bump, permanent directory.Permanent) {
	e.t.bump(m, hash, b, permanent)
}

// RestoreState returns how far a delete-first restore of a keyspace has come.
func (e Editor) RestoreState(hash wire.Digest) control.RestoreState { return e.t.restoreState(hash) }

// Delete cancels that restore, takes one step in deleting the keyspace, and reports whether it was the last.
func (e Editor) Delete(hash wire.Digest) (done bool) {
	e.t.cancelRestore(hash)
	return e.t.deleteKeyspace(e.x.Machine, hash)
}

// DropSplit makes a split begin again, because its copies have missed a change.
func (e Editor) DropSplit() { e.x.dropSplit(e.t) }

// Written is about how many bytes the Editor has written since EndSlot.
func (e Editor) Written() int { return e.t.written() }

// EndSlot ends a slot that no group has ordered, as a boundary. The caller then saves the state, and
// calls State.Replace.
func (e Editor) EndSlot() {
	g := e.x.state
	e.x.saveUsage(e.t)
	g.Seq++
	g.boundary, g.Next, e.t.changed, e.t.values = g.Seq, wire.Digest{}, 0, 0
	g.Rows.EndSlot(g.Seq, g.Encode())
}

// ExpireSession makes a row of group.Env.All say that its session has expired, if it is the record of one.
func ExpireSession(key, value []byte) {
	if bytes.HasPrefix(key[sha256.Size:], []byte{partSessions, rowSession}) {
		copy(value, make([]byte, 8)) // the time of its last use
	}
}

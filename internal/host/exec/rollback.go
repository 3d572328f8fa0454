package exec

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// CanRollBack reports whether the group can make its versions jump while it runs.
func (x *Executor) CanRollBack() bool {
	_, bumps := x.Machine.(machine.Bumper)
	return bumps && x.Has(protocol.Rollbacks) && x.Control() != nil
}

// LastRollback is group.State.LastRollback, or 0 without a control state.
func (x *Executor) LastRollback() message.Seq {
	if s := x.Control(); s != nil {
		return message.Seq(s.LastRollback())
	}
	return 0
}

// StatesRollback reports whether a request is a member's statement of the next rollback, and nothing else.
func (x *Executor) StatesRollback(q *message.Request) (states bool) {
	cfg := x.epoch.Config
	if !x.CanRollBack() || q.Count != 1 || !bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		return false
	}
	want := control.EncodeOp(cfg.Group, &control.Witness{Epoch: cfg.Epoch, Statements: []control.Statement{x.Control().RollbackStatement()}})
	q.Each(func(op []byte) { states = bytes.Equal(op, want) })
	return states && slices.Contains(cfg.Members, q.Client)
}

// sealed reports whether the group has handed keyspaces over to the target of a move, and still has its copies.
func (t *tracked) sealed() bool {
	return t.control != nil && t.control.Status.Phase == directory.Sealed
}

// awaitJump follows an operation on the cluster keyspace. If that has reopened outdated copies, a lost target may
// have given their next versions, which jump only at the end of the slot. So the slot counts as spent: later
// requests and operations wait for another one, and so do the notices that commit prepared parts.
func (t *tracked) awaitJump(wasSealed bool) {
	if wasSealed && !t.sealed() && len(t.control.Jump().Ranges) > 0 {
		t.replaced += maxReplaced + 1 // unlike the cost, this is charged to no client
	}
}

// rollBack ends a slot that has decided on a group.Jump, and returns the keyspaces whose versions have jumped.
//
// It visits all keyspaces in this one slot, because a group whose states differ has no stable checkpoints, and so
// few slots left. Keyspaces that are not served are copies in a move, which must stay equal to their originals.
func (x *Executor) rollBack(t *tracked) (changed [][]byte) {
	m, bumps := x.Machine.(machine.Bumper)
	if !bumps || t.control == nil {
		return nil
	}
	jump := t.control.Jump()
	if len(jump.Ranges) == 0 {
		return nil
	}
	t.eachKeyspace(func(hash wire.Digest) {
		position := uint64(binary.BigEndian.Uint32(hash[:]))
		if !jump.Ranges.Has(position) || !t.control.ServesPosition(position) {
			return
		}
		t.bump(m, hash, jump.Bump, t.control.Policy.Permanent)
		if name := t.usageOf(hash).name; len(name) > 0 {
			changed = append(changed, bytes.Clone(name))
		}
		x.saveUsage(t)
	})
	x.dropSplit(t)
	return changed
}

func (t *tracked) bump(m machine.Bumper, hash wire.Digest, b machine.Bump, permanent directory.Permanent) {
	rows := t.scopeOf(hash, partMachine)
	if rows.empty() {
		return
	}
	if t.has(protocol.Metering) {
		switch u := t.usageOf(hash); {
		case u.deleting: // a compaction would look for rows that are gone
			rows.usage, b.Compact = u, false
		case u.counted && u.bytes == 0: // the tombstone of a deleted keyspace, which must stay unlisted
			b.Compact = true
		default:
			rows.usage, b.Compact = u, b.Compact && !permanent.Covers(u.name)
		}
	}
	m.Bump(rows, b)
}

// dropSplit makes a split begin again, because its copies have missed a change.
func (x *Executor) dropSplit(t *tracked) {
	if control := x.env(t).Control; t.has(protocol.Splits) {
		if _, splitting := control.Get(splitKey); splitting {
			control.Delete(splitKey)
		}
	}
}

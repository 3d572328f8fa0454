package exec

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Bump advances the versions of all keyspaces of an offline state, in slots that no
// group has ordered. The state will run under a protocol version, which an upgrade may not
// have brought to this group yet. Equal states and arguments give an equal root.
// It calls save after each slot.
func (x *Executor) Bump(m machine.Bumper, b machine.Bump, version int, save func()) {
	if g := x.state; protocol.Has(version, protocol.RevisionGaps) && version > g.protocol {
		g.protocol, g.preparing = version, 0
	}
	t := x.track()
	permanent := group.StoredPermanent(x.env(t))
	x.eachOffline(t, save, func(hash wire.Digest) { t.bump(m, hash, b, permanent) })
	x.dropSplit(t)
	group.BumpFloor(x.env(t), b)
	x.endOfflineSlot(t, save)
}

// EditKeyspaces is like Bump for another change of the machine's rows. If edit writes nothing,
// the state keeps its slot and its root.
func (x *Executor) EditKeyspaces(edit func(machine.Rows), save func()) {
	t, before := x.track(), x.state.Seq
	x.eachOffline(t, save, func(hash wire.Digest) { t.editOffline(hash, edit) })
	x.endEdit(t, before, save)
}

// EditNamed is EditKeyspaces for some keyspaces.
func (x *Executor) EditNamed(names []string, edit func(name string, rows machine.Rows), save func()) {
	t, before := x.track(), x.state.Seq
	for _, name := range names {
		t.editOffline(sha256.Sum256([]byte(name)), func(rows machine.Rows) { edit(name, rows) })
		if t.written() >= fillBytes {
			x.endOfflineSlot(t, save)
		}
	}
	x.endEdit(t, before, save)
}

// CancelRestores ends the unfinished delete-first restores of an offline state as control.RestoreCancel
// does, which leaves their keyspaces empty. A state without any keeps its slot and its root.
func (x *Executor) CancelRestores(save func()) {
	t, before := x.track(), x.state.Seq
	x.eachOffline(t, save, func(hash wire.Digest) {
		if s := t.restoreState(hash); !s.Unfinished() {
			return
		}
		t.cancelRestore(hash)
		for !t.deleteKeyspace(x.Machine, hash) {
			x.endOfflineSlot(t, save)
		}
	})
	x.endEdit(t, before, save)
}

// ReplaceOperators makes one key the only operator in the directory of an offline state, so that it can
// approve a new cluster. The state is of no use for anything else afterwards.
func (x *Executor) ReplaceOperators(o directory.Operator, save func()) {
	t, before := x.track(), x.state.Seq
	e := x.env(t)
	directory.Edit(e.Control, e.Time).ReplaceOperators(o)
	x.endEdit(t, before, save)
}

// editOffline calls edit unless the keyspace is empty.
func (t *tracked) editOffline(hash wire.Digest, edit func(machine.Rows)) {
	rows := t.scopeOf(hash, partMachine)
	if rows.empty() {
		return
	} else if t.has(protocol.Metering) {
		rows.usage = t.usageOf(hash)
	}
	edit(rows)
}

// endEdit saves the last slot of an edit that began at a slot, if it has written anything.
func (x *Executor) endEdit(t *tracked, before uint64, save func()) {
	if t.written() > 0 || x.state.Seq != before {
		x.dropSplit(t)
		x.endOfflineSlot(t, save)
	}
}

// eachOffline visits the users' keyspaces, and ends a slot whenever enough is written.
func (x *Executor) eachOffline(t *tracked, save func(), visit func(hash wire.Digest)) {
	t.eachKeyspace(func(hash wire.Digest) {
		visit(hash)
		if t.written() >= fillBytes {
			x.endOfflineSlot(t, save)
		}
	})
}

// eachKeyspace visits the users' keyspaces.
func (t *tracked) eachKeyspace(visit func(hash wire.Digest)) {
	for hash, found := t.nextKeyspace([]byte{spacePartition}); found; {
		if !isInternal(hash) {
			visit(hash)
		}
		_, after := t.scopeOf(hash, partMachine).bounds(nil, nil)
		hash, found = t.nextKeyspace(after)
	}
}

// dropSplit makes a split begin again, because its copies have missed a change.
func (x *Executor) dropSplit(t *tracked) {
	if control := x.env(t).Control; t.has(protocol.Splits) {
		if _, splitting := control.Get(splitKey); splitting {
			control.Delete(splitKey)
		}
	}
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

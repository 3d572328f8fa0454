package exec

import (
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/wire"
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
	for hash, found := t.nextKeyspace([]byte{spacePartition}); found; {
		if !isInternal(hash) {
			t.bump(m, hash, b)
		}
		if t.written() >= fillBytes {
			x.endOfflineSlot(t, save)
		}
		_, after := t.scopeOf(hash, partMachine).bounds(nil, nil)
		hash, found = t.nextKeyspace(after)
	}
	if control := x.env(t).Control; t.has(protocol.Splits) {
		if _, splitting := control.Get(splitKey); splitting { // its copies have missed the bump
			control.Delete(splitKey)
		}
	}
	group.BumpFloor(x.env(t), b)
	x.endOfflineSlot(t, save)
}

func (t *tracked) bump(m machine.Bumper, hash wire.Digest, b machine.Bump) {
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
			rows.usage = u
		}
	}
	m.Bump(rows, b)
}

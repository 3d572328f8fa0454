package exec

import (
	"bytes"
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// fillBytes is how much Fill writes in one slot, which bounds its memory.
const fillBytes = 32 << 20

// Fill turns an empty offline state into the first state of a group that replaces
// a lost one. Equal arguments give an equal root. If writes may have been lost, the
// recorded client sessions expire. It calls save after each slot.
func (x *Executor) Fill(base *group.Base, policy *directory.Policy, lossy bool, save func()) {
	t := x.track()
	e, g := x.env(t), x.state
	g.Time, g.since, g.protocol = base.Time, base.Time, max(x.Protocol(), policy.Protocol)
	if protocol.Has(g.protocol, protocol.MachineVersions) {
		g.raiseMachine(max(x.MachineVersion(), policy.MachineVersion(), base.MachineVersion))
	}
	for key, value := range base.Rows {
		if value = bytes.Clone(value); lossy && bytes.HasPrefix(key[sha256.Size:], []byte{partSessions, rowSession}) {
			copy(value, make([]byte, 8)) // the time of its last use
		}
		if e.All.Set(key, value); t.written() >= fillBytes {
			x.endOfflineSlot(t, save)
		}
	}
	g.summary = base.Write(e, policy)
	x.endOfflineSlot(t, save)
}

// endOfflineSlot ends a slot that no group has ordered, as a boundary.
func (x *Executor) endOfflineSlot(t *tracked, save func()) {
	g := x.state
	x.saveUsage(t)
	g.Seq++
	g.boundary, g.Next, t.changed, t.values = g.Seq, wire.Digest{}, 0, 0
	g.Rows.EndSlot(g.Seq, g.Encode())
	save()
	g.Replace(g.Record)
}

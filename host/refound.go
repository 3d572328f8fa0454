package host

import (
	"bytes"
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/wire"
)

// fillBytes is how much Fill writes in one slot, which bounds its memory.
const fillBytes = 32 << 20

// Plane gives Tagma's recovery tools access to the state. It is not meant for applications.
func (r *Remains) Plane() Plane { return Plane{r.h} }

// Fill turns the empty state of a Remains into the first state of a group that replaces
// a lost one. Equal arguments give an equal root. If writes may have been lost, the
// recorded client sessions expire.
func (p Plane) Fill(base *group.Base, policy *directory.Policy, lossy bool) error {
	h, t := p.h, &tracked{store: p.h.rows}
	e, g := h.env(t), &h.state
	g.time, g.since, g.protocol = base.Time, base.Time, max(h.Protocol(), policy.Protocol)
	for key, value := range base.Rows {
		if value = bytes.Clone(value); lossy && bytes.HasPrefix(key[sha256.Size:], []byte{partSessions, rowSession}) {
			copy(value, make([]byte, 8)) // the time of its last use
		}
		if e.All.Set(key, value); int(t.changed)+t.values >= fillBytes {
			p.endSlot(t)
		}
	}
	g.summary = base.Write(e, policy)
	p.endSlot(t)
	return h.Err()
}

// endSlot saves what was written to the state of a Remains, as a slot that is a boundary.
func (p Plane) endSlot(t *tracked) {
	h, g := p.h, &p.h.state
	h.saveUsage(t)
	g.seq++
	g.boundary, g.next, t.changed, t.values = g.seq, wire.Digest{}, 0, 0
	h.rows.EndSlot(g.seq, g.encode())
	h.checkpoint(true, true)
	h.rows.SaveUpTo(g.seq)
	h.checkpoints.releaseAll()
	h.control.reset()
}

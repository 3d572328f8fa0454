package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// maxDefrags bounds the keyspaces that wait for a defragmentation. Beyond it, space is
// left to the store's own compactions.
const maxDefrags = 1024

// defragmenter returns the disk space of deleted rows, one keyspace at a time. The order
// starts it; the work is local and changes no state root.
type defragmenter struct {
	waiting []wire.Digest // by arrival
	current wire.Digest
	running *engine.Defrag
	began   pbft.Ticks
	rested  pbft.Ticks // no run starts before this, so that clients cannot keep the disk busy
}

// Defragment serves machine.Defragment.
func (s *scoped) Defragment() {
	if s.usage != nil {
		s.usage.defragment = true
	}
}

func (d *defragmenter) request(hash wire.Digest) {
	if len(d.waiting) < maxDefrags && !slices.Contains(d.waiting, hash) {
		d.waiting = append(d.waiting, hash)
	}
}

func (d *defragmenter) busy() bool { return d.running != nil || len(d.waiting) > 0 }

func (d *defragmenter) includes(hash wire.Digest) bool {
	return d.running != nil && d.current == hash || slices.Contains(d.waiting, hash)
}

// advanceDefrag takes the next step, if there is one.
func (h *Host) advanceDefrag() {
	d := &h.defrag
	if !d.busy() || h.state.partial || h.stateSync.wanted != nil || h.now < d.rested {
		return
	}
	if d.running == nil {
		d.current, d.waiting, d.began = d.waiting[0], d.waiting[1:], h.now
		k := (&tracked{store: h.rows}).describeKeyspace(d.current)
		if !k.Counted {
			k.Bytes = h.rows.DiskBytes(k.Hash)
		}
		d.running = h.rows.Defragment(k.Hash, k.Bytes)
	}
	switch d.running.Step() {
	case engine.DefragNeedsVersion:
		h.checkpoints.retake(&h.state)
	case engine.DefragDone:
		d.running, d.rested = nil, h.now+(h.now-d.began)
	}
}

// retake replaces the only checkpoint of an idle replica by a new version of the same
// state, which releases the files that the old version holds on to.
func (k *checkpointer) retake(g *groupState) {
	if len(k.points) != 1 || k.points[0].seq != g.seq || uint64(k.settled) < g.seq || len(k.jobs.pending) > 0 || k.retaken != nil {
		return
	}
	old := k.points[0]
	k.retaken = k.rows.Freeze(g.seq, old.version.Head().Record)
	k.rows.Hash(k.retaken, false, nil, func(wire.Digest) {
		fresh := *old
		fresh.version, k.retaken = k.retaken, nil
		if i := slices.Index(k.points, old); i >= 0 {
			k.points[i] = &fresh
			k.release(old)
		} else {
			k.release(&fresh)
		}
	})
}

package host

import (
	"slices"

	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// treeStore keeps the Merkle trees of the rows, and the journal from which a start
// rebuilds them and undoes slots.
type treeStore struct {
	store     Store
	group     uint64
	limit     int // Options.Journal
	keeper    keeper
	changes   changes      // since the last boundary
	marks     []uint64     // slots to which a start can go back, ascending; at most those since the stable one
	journal   int          // bytes of journals written
	forgotten int          // of them those that the saved trees make needless
	savedAt   uint64       // boundary of the saved trees
	saving    bool         // they are being saved
	writing   *writing     // likewise, into the rows; nil: not yet
	stale     []staleNodes // ascending
	strays    bool         // saved nodes may be here that neither the saved trees nor stale name
}

// mark makes a slot one to which a start can go back.
func (t *treeStore) mark(seq uint64) {
	if t.marks[len(t.marks)-1] < seq {
		t.marks = append(t.marks, seq)
	}
}

// writing puts saved trees into the rows, in steps of the store that are small,
// because the order goes on beside them. Until the last one the trees saved
// before are those that count: so all nodes are first listed as stale.
type writing struct {
	*saving
	c    *checkpoint
	next int // of fresh
	step int // bytes in a tick
	back map[wire.Digest]bool
}

// saveTicks is in how many ticks saved trees are written: all replicas do it at
// the same time, and the order goes on. It is about as long as a loaded group takes
// until the next ones are due, so that no time is worse than another.
const (
	saveTicks = 2000
	saveMost  = 20 // ticks' worth in one step
)

// commitSaved begins to write the nodes of c's trees.
func (t *treeStore) commitSaved(c *checkpoint, s *saving) {
	t.writing = &writing{saving: s, c: c, back: make(map[wire.Digest]bool, len(s.fresh))}
	fresh := make([]wire.Digest, len(s.fresh))
	for i, n := range s.fresh {
		fresh[i], t.writing.back[n.digest] = n.digest, true
		t.writing.step += len(n.raw)
	}
	t.writing.step = max(t.writing.step, t.limit) / saveTicks
	t.wantAgain()
	t.discard(0, fresh)
}

// wantAgain takes the nodes that are being written off the lists of stale ones.
func (t *treeStore) wantAgain() {
	kept := t.stale[:0]
	for _, s := range t.stale {
		n := 0
		for _, d := range s.nodes {
			if !t.writing.back[d] {
				s.nodes[n] = d
				n++
			}
		}
		if s.nodes = s.nodes[:n]; n > 0 {
			kept = append(kept, s)
			t.store.Set(slotKey(spaceStale, t.group, s.slot), s.encode())
		} else {
			t.store.Delete(slotKey(spaceStale, t.group, s.slot))
		}
	}
	t.stale = kept
}

// write writes the next nodes, as many as are due in so many ticks; with the last ones
// the new trees count, and the journal up to them is forgotten.
func (t *treeStore) write(ticks pbft.Ticks, urgent bool) {
	w, store := t.writing, t.store
	most := w.step * int(min(ticks, saveMost))
	if urgent {
		most = w.step * saveMost // another state waits for it
	}
	for size := 0; w.next < len(w.fresh) && size <= most; w.next++ {
		n := &w.fresh[w.next]
		store.Set(t.keeper.nodes.key(n.digest), n.raw)
		size += len(n.raw)
		n.raw = nil
	}
	if w.next < len(w.fresh) {
		store.Commit(t.store.Applied())
		return
	}
	t.wantAgain()
	t.discard(w.c.seq, w.stale)
	for slot := t.savedAt + 1; slot <= w.c.seq; slot++ {
		store.Delete(slotKey(spaceJournal, t.group, slot))
	}
	t.setSaved(w.c.seq, w.c.base.roots())
	store.Commit(t.store.Applied())
	t.saving, t.writing = false, nil
}

// staleNodes are nodes that the trees saved at slot do not hold, and older
// checkpoints may.
type staleNodes struct {
	slot  uint64
	nodes []wire.Digest
}

func (s *staleNodes) encode() []byte {
	w := wire.Writer{B: make([]byte, 0, len(s.nodes)*len(wire.Digest{}))}
	for _, d := range s.nodes {
		w.Raw(d[:])
	}
	return w.B
}

// discard lists nodes as stale from a slot on: 0, or one above all others.
func (t *treeStore) discard(slot uint64, nodes []wire.Digest) {
	if len(nodes) == 0 {
		return
	}
	at := len(t.stale)
	if slot == 0 {
		at = 0
	}
	if at == len(t.stale) || t.stale[at].slot != slot {
		t.stale = slices.Insert(t.stale, at, staleNodes{slot: slot})
	}
	s := &t.stale[at]
	s.nodes = append(s.nodes, nodes...)
	t.store.Set(slotKey(spaceStale, t.group, slot), s.encode())
}

// dropEach is how many stale nodes are deleted in a tick.
const dropEach = 512

// droppable reports whether there are nodes that no checkpoint kept here can
// need: all were made after the trees that lack them had been saved.
func (h *Host) droppable() bool {
	return len(h.trees.stale) > 0 && !h.trees.saving && h.stateSync.transfer == nil && (len(h.checkpoints.points) == 0 || h.checkpoints.points[0].seq >= h.trees.stale[0].slot)
}

// dropStale deletes some of these. What a crash brings back is deleted again.
func (t *treeStore) dropStale() {
	s := &t.stale[0]
	n := min(len(s.nodes), dropEach)
	for _, d := range s.nodes[:n] {
		t.store.Delete(t.keeper.nodes.key(d))
	}
	if s.nodes = s.nodes[n:]; len(s.nodes) == 0 {
		t.store.Delete(slotKey(spaceStale, t.group, s.slot))
		t.stale = t.stale[1:]
	}
	t.store.Commit(t.store.Applied())
}

// tidy does what saved trees need in so many ticks.
func (h *Host) tidy(ticks pbft.Ticks) {
	if w := h.trees.writing; w != nil {
		if h.trees.write(ticks, h.stateSync.wanted != nil); h.trees.writing != nil {
			return
		}
		h.jobs.run(func() {
			for _, p := range w.c.base {
				p.tree.Shed()
			}
		}, func() { h.checkpoints.retire(h.now) })
		h.saveStable() // a boundary may have passed meanwhile
	} else if h.droppable() {
		h.trees.dropStale()
	}
}

package host

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/merkle"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/quorum"
	"github.com/tagma-db/tagma/wire"
)

// Rows that are not under the root: they differ from replica to replica.
//
//	2 | group 8 | digest 32  a node of a partition's tree
//	3 | group 8 | slot 8     journal: what the slot changed, until it is in the saved trees
//	4 | group 8              the saved trees: their boundary, their roots
//	5 | group 8 | slot 8     nodes that the trees saved at that boundary do not need any more
//	6 | group 8 | epoch 8    what ended the epoch (epoch.go)
//	7 | group 8              here while a state is fetched: its nodes may be saved, and no list names them
const (
	spaceNode    = 2
	spaceJournal = 3
	spaceSaved   = 4
	spaceStale   = 5
	spaceEpoch   = 6
	spaceFetch   = 7
)

// defaultJournal is how many bytes of journal make a boundary save the trees.
const defaultJournal = 16 << 20

func slotKey(space byte, group, slot uint64) []byte {
	return binary.BigEndian.AppendUint64(spaceKey(space, group), slot)
}

// nodeStore is the saved nodes of a group; it may be used beside the host.
type nodeStore struct {
	store Store
	group uint64
}

func (s nodeStore) key(d wire.Digest) []byte {
	return append(spaceKey(spaceNode, s.group), d[:]...)
}

// Load implements merkle.Store.
func (s nodeStore) Load(d wire.Digest) ([]byte, bool) { return s.store.Peek(s.key(d)) }

// keeper owns the trees. Everything that touches one runs beside the host, one
// thing after the other; the host does so itself only while nothing runs.
type keeper struct {
	nodes nodeStore
	base  forest // at the last boundary
	saved forest // as the rows hold it
}

// checkpoint is the state after one slot, to sign and to serve.
type checkpoint struct {
	seq      uint64
	time     int64
	next     wire.Digest // the configuration that ended an epoch with it
	root     wire.Digest // zero until it is computed
	head     []byte
	base     forest
	changes  *merkle.Tree
	reader   machine.Snapshot
	boundary bool
	journal  int        // treeStore.journal at it
	silent   bool       // only to serve
	asked    pbft.Ticks // when it was last asked for
	by       quorum.Set // replicas that asked for no other since
	retired  pbft.Ticks // when a newer one was stable, 0: none is
}

// make computes c, but for its root, which it returns, from the changes since the
// last boundary.
func (k *keeper) make(c *checkpoint, record []byte, sorted []merkle.Change, boundary bool) (root wire.Digest, err error) {
	if boundary {
		base, err := k.base.apply(sorted, k.nodes)
		if err != nil {
			return root, err
		}
		k.base, sorted = base, nil
	}
	c.base, c.changes = k.base, changeTree(sorted)
	h := &head{record: record, changes: c.changes.Root(), roots: c.base.roots()}
	c.head = h.encode()
	return h.root(), nil
}

// Ran says that what was first given to Options.Beside has run.
func (h *Host) Ran() {
	h.jobs.finish()
	h.drain()
}

// checkpoint computes the root of the state after the last executed slot. The
// core is told of it, unless silent. At a boundary the changes go into the trees.
func (h *Host) checkpoint(boundary, silent bool) {
	g := &h.state
	if c := h.checkpoints.at(g.seq); c != nil {
		if c.silent = c.silent && silent; c.root != (wire.Digest{}) && !silent {
			h.rooted(c)
		}
		return // known, or on its way
	}
	c := &checkpoint{seq: g.seq, time: g.time, next: g.next, reader: h.o.Store.Snapshot(), boundary: boundary, journal: h.trees.journal, silent: silent}
	h.checkpoints.points = append(h.checkpoints.points, c)
	h.trees.mark(g.seq)
	record, list := g.encode(), h.trees.changes
	if boundary {
		h.trees.changes = make(changes, len(list)/2)
	} else {
		list = maps.Clone(list)
	}
	var err error
	var root wire.Digest
	make := func() { root, err = h.trees.keeper.make(c, record, list.sorted(), boundary) }
	if h.o.InTurn != nil {
		make = h.o.InTurn(make)
	}
	h.jobs.run(make, func() {
		if c.root = root; err != nil { // the loop reads it: it is set here, not beside
			h.jobs.fail(err)
		} else if !c.silent {
			h.rooted(c)
		}
		if err == nil {
			h.trySave(c) // the others were quicker: its certificate is durable already
		}
		if c.seq < uint64(h.checkpoints.stable) {
			h.checkpoints.retire(h.now)
		}
	})
}

// rooted tells the core.
func (h *Host) rooted(c *checkpoint) {
	k := pbft.Checkpoint{Seq: pbft.Seq(c.seq), Time: c.time, Root: c.root}
	if k.Seq != h.cfg.Base.Seq { // else it is the state with which the new epoch begins
		k.Mark = c.next
	}
	h.inputs = append(h.inputs, pbft.Rooted{Checkpoint: k})
}

// saving is what makes the saved trees those of the last boundary.
type saving struct {
	fresh []node
	stale []wire.Digest
}

type node struct {
	digest wire.Digest
	raw    []byte
}

func (k *keeper) save(base forest, s *saving) error {
	err := base.delta(k.saved, func(d wire.Digest, raw []byte) {
		s.fresh = append(s.fresh, node{d, append([]byte(nil), raw...)})
	}, func(d wire.Digest) { s.stale = append(s.stale, d) })
	k.saved = base
	return err
}

// save makes the saved trees those of a boundary that no start goes back behind.
func (h *Host) save(c *checkpoint) {
	h.trees.saving = true
	var err error
	var s saving
	h.jobs.run(func() { err = h.trees.keeper.save(c.base, &s) }, func() {
		if err != nil {
			h.jobs.fail(err)
			return
		}
		h.trees.forgotten = c.journal
		h.trees.commitSaved(c, &s)
		h.tidy(1)
	})
}

// setSaved records which trees the rows hold.
func (t *treeStore) setSaved(boundary uint64, roots []plotRoot) {
	var w wire.Writer
	w.U64(boundary)
	encodeRoots(&w, roots)
	t.store.Set(spaceKey(spaceSaved, t.group), w.B)
	t.savedAt = boundary
}

// A checkpoint below the stable one is kept while a replica fetches it, one for each.
const (
	askedFor  = 500    // ticks since the last question
	keptAtAll = 30_000 // ticks since a newer one was stable
)

// loadTrees brings the trees to the state that the rows have: the saved ones,
// and the journal since.
func (t *treeStore) loadTrees(partial bool) error {
	store, group := t.store, t.group
	t.changes, t.keeper = changes{}, keeper{nodes: nodeStore{store, group}}
	_, t.strays = store.Get(spaceKey(spaceFetch, group))
	if value, ok := store.Get(spaceKey(spaceSaved, group)); ok {
		r := wire.NewReader(value)
		t.savedAt = r.U64()
		roots := decodeRoots(&r)
		if err := r.Done(); err != nil {
			return err
		}
		base, err := openForest(roots, t.keeper.nodes)
		if err != nil {
			return err
		}
		t.keeper.base, t.keeper.saved = base, base
	}
	var err error
	store.Scan(slotKey(spaceStale, group, 0), slotKey(spaceStale, group, 1<<64-1), func(key, value []byte) bool {
		s := staleNodes{slot: binary.BigEndian.Uint64(key[9:])}
		for r := wire.NewReader(value); r.Left() > 0 && r.Err() == nil; {
			s.nodes = append(s.nodes, r.Digest())
		}
		t.stale = append(t.stale, s)
		return true
	})
	if partial {
		return nil
	}
	store.Scan(slotKey(spaceJournal, group, 0), slotKey(spaceJournal, group, 1<<64-1), func(key, value []byte) bool {
		var j *journal
		if j, err = decodeJournal(value); err != nil {
			return false
		}
		for _, c := range j.changes {
			t.changes[string(c.Key)] = written{value: c.Value, length: c.Length, deleted: c.Delete}
		}
		t.journal += j.weight(value)
		if j.boundary {
			if t.keeper.base, err = t.keeper.base.apply(t.changes.sorted(), t.keeper.nodes); err != nil {
				return false
			}
			t.changes = changes{}
		}
		return true
	})
	return err
}

// checkpointer keeps the states that this replica must be able to sign or serve, and
// tracks which checkpoint is stable. A state is released once a newer one is stable and
// no replica is fetching it (D4).
type checkpointer struct {
	jobs     *background
	stable   pbft.Seq
	stableAt uint64        // log position of its certificate
	settled  pbft.Seq      // the newest whose certificate is durable
	signed   []pbft.Seq    // later slots of checkpoints signed before the start
	points   []*checkpoint // ascending: the stable one, later ones, and older ones that are asked for
	repeated int           // of them those that the log repeated at the start
	leaving  []*checkpoint // to be closed once nobody reads them
}

// at returns the checkpoint after a slot, or nil.
func (k *checkpointer) at(seq uint64) *checkpoint {
	if i := slices.IndexFunc(k.points, func(c *checkpoint) bool { return c.seq == seq }); i >= 0 {
		return k.points[i]
	}
	return nil
}

// settle reports whether the stable certificate has just become durable.
func (k *checkpointer) settle(synced uint64) bool {
	if k.settled == k.stable || k.stableAt > synced {
		return false
	}
	k.settled = k.stable
	return true
}

// pin keeps c for a replica that fetches it, in place of the one that it fetched before.
func (k *checkpointer) pin(c *checkpoint, replica int, now pbft.Ticks) {
	for _, other := range k.points {
		other.by.Remove(replica)
	}
	c.by.Add(replica)
	c.asked = now
}

// retire releases the checkpoints that are no longer needed.
func (k *checkpointer) retire(now pbft.Ticks) {
	k.points = slices.DeleteFunc(k.points, func(c *checkpoint) bool {
		old := !c.root.IsZero() && c.seq < uint64(k.stable)
		if old && c.retired == 0 {
			c.retired = now
		}
		if !old || c.by != 0 && now-c.asked < askedFor && now-c.retired < keptAtAll {
			return false
		}
		k.leaving = append(k.leaving, c)
		k.jobs.run(func() {}, func() { // whoever reads it is done by now
			k.jobs.fail(c.reader.Close())
			k.leaving = k.leaving[1:]
		})
		return true
	})
}

// releaseAll releases every checkpoint. No job may be running.
func (k *checkpointer) releaseAll() {
	for _, c := range append(k.leaving, k.points...) {
		k.jobs.fail(c.reader.Close())
	}
	k.leaving, k.points = nil, nil
}

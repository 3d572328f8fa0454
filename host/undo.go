package host

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/merkle"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// The rows become durable at any slot, also above the stable checkpoint, whose
// state must not be lost (D4; docs/adr/0010). So a slot's journal holds what the
// slot replaced, and a start takes the rows back to a *mark*: a slot at which a
// checkpoint was taken or a state installed. The log repeats the rest. What was
// written since the last mark is not kept when it is replaced again.

// journal is what one slot changed: for a start to repeat in the trees, and to
// undo in the rows.
type journal struct {
	mark     uint64 // the newest below the slot, or the slot of an installed state
	before   []byte // the group's own record at the mark; nil unless the slot follows it
	boundary bool
	changes  []merkle.Change   // ascending by key
	old      map[string][]byte // values replaced, by key, of rows not written since the mark
}

func (j *journal) encode() []byte {
	var w wire.Writer
	w.U64(j.mark)
	w.Bytes(j.before)
	w.Bool(j.boundary)
	w.U32(uint32(len(j.changes)))
	var last []byte
	for _, c := range j.changes {
		n := 0
		for n < len(last) && n < len(c.Key) && last[n] == c.Key[n] {
			n++
		}
		w.U16(uint16(n)) // shared with the key before
		w.Bytes(c.Key[n:])
		w.Bool(c.Delete)
		if !c.Delete {
			w.Raw(c.Value[:])
			w.U64(c.Length)
		}
		old, had := j.old[string(c.Key)]
		w.Bool(had)
		if had {
			w.Bytes(old)
		}
		last = c.Key
	}
	return w.B
}

// shortKey is the bytes of a key that need not be counted beside its journal.
const shortKey = 256

// weight is what a journal counts for until the trees are saved: where keys begin alike
// it holds little of each, and the nodes that stay in memory so long hold all.
func (j *journal) weight(raw []byte) int {
	sum := len(raw)
	for i := range j.changes {
		sum += max(len(j.changes[i].Key)-shortKey, 0)
	}
	return sum
}

// decodeJournal aliases b in what it returns.
func decodeJournal(b []byte) (*journal, error) {
	r := wire.NewReader(b)
	j := &journal{mark: r.U64(), before: r.Bytes(maxRecord), boundary: r.Bool(), old: map[string][]byte{}}
	var last []byte
	for n := r.U32(); n > 0 && r.Err() == nil; n-- {
		shared := int(r.U16())
		if shared > len(last) {
			r.Fail()
			break
		}
		c := merkle.Change{Row: merkle.Row{Key: slices.Concat(last[:shared], r.Bytes(merkle.MaxKey))}, Delete: r.Bool()}
		if !c.Delete {
			c.Value, c.Length = r.Digest(), r.U64()
		}
		if r.Bool() {
			j.old[string(c.Key)] = r.Bytes(len(b))
		}
		j.changes, last = append(j.changes, c), c.Key
	}
	return j, r.Done()
}

// maxReplaced is how many bytes of old rows one batch may replace before what
// comes after in it is refused, as for maxCost. They also bring the next
// checkpoint nearer, so that what is kept to go back stays in proportion to it.
const maxReplaced = 16 << 20

// replace notes the row that a write is about to replace.
func (t *tracked) replace(key []byte) {
	if c, known := t.changes[string(key)]; known && c.slot > t.mark {
		if c.slot < t.slot && !c.deleted {
			t.replaced += c.length
		}
		return
	}
	if value, ok := t.store.Get(key); ok {
		t.replaced += uint64(len(value))
		t.old[string(key)] = bytes.Clone(value)
	}
}

// floor is the mark to which a start would go back now: the newest that is not
// above the stable checkpoint. After a state was installed there may be none.
func (t *treeStore) floor(settled pbft.Seq) uint64 {
	floor := t.marks[0]
	for _, m := range t.marks {
		if m <= uint64(settled) {
			floor = m
		}
	}
	return floor
}

// settle is called when the stable certificate may have become durable: older
// states are not needed any more.
func (h *Host) settle() {
	if !h.checkpoints.settle(h.barrier.synced) {
		return
	}
	floor := h.trees.floor(h.checkpoints.settled)
	h.trees.marks = slices.DeleteFunc(h.trees.marks, func(m uint64) bool { return m < floor })
	h.saveStable()
}

// saveStable saves the trees of the state to which a start would go back, if it is time to.
func (h *Host) saveStable() {
	if c := h.checkpoints.at(h.trees.floor(h.checkpoints.settled)); c != nil {
		h.trySave(c)
	}
}

// trySave saves the trees of a boundary that no start goes back behind, if it is time to.
func (h *Host) trySave(c *checkpoint) {
	if c.boundary && c.root != (wire.Digest{}) && c.seq <= uint64(h.checkpoints.settled) &&
		c.journal-h.trees.forgotten >= h.trees.limit && !h.trees.saving && h.stateSync.transfer == nil {
		h.save(c)
	}
}

// Holds reports whether the state after a slot is here, to be served.
func (h *Host) Holds(seq pbft.Seq) bool { return h.checkpoints.at(uint64(seq)) != nil }

// errJournal says that the rows do not tell how they came about.
var errJournal = errors.New("the journal of the rows is damaged: replace this replica's disk as a newcomer")

// rewind takes the rows back to the newest mark that is not above the stable
// checkpoint, in one step.
func (t *treeStore) rewind(g *groupState, stable pbft.Seq) error {
	store, group := t.store, t.group
	if g.partial || g.seq <= uint64(stable) {
		return nil
	}
	var next []byte
	store.Scan(slotKey(spaceJournal, group, uint64(stable)+1), slotKey(spaceJournal, group, g.seq+1), func(_, value []byte) bool {
		next = bytes.Clone(value)
		return false
	})
	j, err := decodeJournal(next)
	if err != nil {
		return fmt.Errorf("%w (slot after %d)", errJournal, stable)
	}
	mark, last := j.mark, g.seq
	for slot := last; slot > mark; slot-- {
		value, _ := store.Get(slotKey(spaceJournal, group, slot))
		if j, err = decodeJournal(bytes.Clone(value)); err != nil {
			return fmt.Errorf("%w (slot %d)", errJournal, slot)
		}
		for _, c := range j.changes {
			if old, had := j.old[string(c.Key)]; had {
				store.Set(c.Key, old)
			} else {
				store.Delete(c.Key) // if it was there at the mark, an earlier slot says so
			}
		}
		store.Delete(slotKey(spaceJournal, group, slot))
	}
	if mark == last {
		return nil
	}
	if *g, err = decodeState(j.before); err != nil {
		return fmt.Errorf("%w (state at %d)", errJournal, mark)
	}
	store.Set(spaceKey(spaceGroup, group), g.encode())
	store.Commit(g.seq)
	return nil
}

// lost gives up rows that are older than the log goes back. The log still knows
// every vote, so this replica votes on; the state is fetched from the others as
// if one had been being installed.
func (h *Host) lost() {
	h.state.partial = true
	h.o.Store.Set(spaceKey(spaceGroup, h.cfg.Group), h.state.encode())
	h.o.Store.Commit(h.state.seq)
}

package engine

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/machine"
)

// The first layout kept tree nodes in rows, by digest, and committed every slot at once
// together with a journal. The journal holds the slot's changes, to bring the trees up to
// date, and the values that it replaced, to undo a slot that was not stable.

var errJournal = fmt.Errorf("%w: the journal of the previous storage layout is invalid", rowstore.ErrCorrupt)

type journal struct {
	mark     uint64 // the newest checkpoint below the slot, or the slot of an installed state
	before   []byte // the group's record at the mark, if the slot follows it
	boundary bool
	changes  []packed.Row      // ascending by key
	old      map[string][]byte // replaced values of rows not written since the mark
}

func decodeJournal(raw []byte) (*journal, error) {
	r := wire.NewReader(raw)
	j := &journal{mark: r.U64(), before: r.Bytes(maxRecord), boundary: r.Bool(), old: map[string][]byte{}}
	var last []byte
	for n := r.U32(); n > 0 && r.Err() == nil; n-- {
		shared := int(r.U16())
		row := packed.Row{Key: slices.Concat(last[:min(shared, len(last))], r.Bytes(merkle.MaxKey-shared)), Length: packed.Deleted}
		if shared > len(last) || !bytes.HasPrefix(row.Key, rowStart) {
			r.Fail()
		}
		if !r.Bool() {
			row.Value, row.Length = r.Digest(), r.U64()
		}
		if r.Bool() {
			j.old[string(row.Key)] = r.Bytes(len(raw))
		}
		j.changes, last = append(j.changes, row), row.Key
	}
	if r.Done() != nil {
		return nil, errJournal
	}
	return j, nil
}

func hasFirstLayout(store machine.Rows, group uint64) bool {
	if roots, ok := store.Get(groupKey(spaceTrees, group)); ok {
		return !bytes.HasPrefix(roots, treesMagic)
	}
	_, executed := store.Get(RecordKey(group))
	_, fetching := store.Get(groupKey(spaceOldFetch, group))
	return executed || fetching
}

func spaceSize(store machine.Rows, space byte, group uint64) (size uint64) {
	lo, hi := spaceBounds(space, group)
	store.Scan(lo, hi, func(_, value []byte) bool { size += uint64(len(value)); return true })
	return size
}

// migrationSpace estimates the bytes that a migration writes. A packed node is somewhat
// larger than an old one, and each change in the journal may rewrite a leaf.
func migrationSpace(store machine.Rows, group uint64) uint64 {
	nodes, journal := spaceSize(store, spaceOldNodes, group), spaceSize(store, spaceOldJournal, group)
	return 2*(nodes+journal) + min(24*journal, 2<<30)
}

// migration is the progress of a conversion, in bytes of the first layout.
type migration struct {
	*Engine
	done, total uint64
	progress    func(done, total uint64) // may be nil
}

func (m *migration) advance(raw []byte) []byte {
	if m.done += uint64(len(raw)); m.progress != nil && m.done < m.total {
		m.progress(m.done, m.total)
	}
	return raw
}

// migrate converts the first layout. The trees are copied, because their shape depends on
// their history, and every node is verified against the old roots. Rows stay where they
// are. Until the last batch, which switches atomically, a crash leaves a valid first layout.
func (e *Engine) migrate(progress func(done, total uint64)) error {
	store, group := e.o.Store, e.o.Group
	if !e.partial { // otherwise the trees are fetched again
		if err := e.rollBack(); err != nil {
			return err
		}
		m := migration{Engine: e, progress: progress, total: spaceSize(store, spaceOldNodes, group) + spaceSize(store, spaceOldJournal, group)}
		if err := m.copyTrees(); err != nil {
			return err
		}
		if err := cmp.Or(m.applyJournal(), e.builder.editor.Err); err != nil {
			return err
		}
		if progress != nil && m.total > 0 {
			defer progress(m.total, m.total)
		}
	}
	batch := e.backend.NewBatch(0)
	for _, space := range []byte{spaceOldNodes, spaceOldJournal, spaceOldStale, spaceOldFetch} {
		batch.DeleteRange(spaceBounds(space, group))
	}
	e.saved = e.builder.trees
	batch.Set(groupKey(spaceTrees, group), e.saved.encode(e.native))
	batch.SetApplied(store.Applied(), nil)
	batch.Commit()
	return nil
}

// rollBack undoes slots down to the newest checkpoint that is not above the stable one.
func (e *Engine) rollBack() error {
	store, group, last := e.o.Store, e.o.Group, e.o.Store.Applied()
	if last <= e.o.Stable {
		return nil
	}
	j, err := (*journal)(nil), errJournal
	store.Scan(SlotKey(spaceOldJournal, group, e.o.Stable+1), SlotKey(spaceOldJournal, group, last+1), func(_, raw []byte) bool {
		j, err = decodeJournal(raw)
		return false
	})
	if err != nil || j.mark >= last {
		return err
	}
	mark := j.mark
	for slot := last; slot > mark; slot-- {
		raw, _ := store.Peek(SlotKey(spaceOldJournal, group, slot))
		if j, err = decodeJournal(raw); err != nil {
			return err
		}
		for _, row := range j.changes {
			if old, had := j.old[string(row.Key)]; had {
				store.Set(row.Key, old)
			} else {
				store.Delete(row.Key) // if it existed at the mark, an earlier slot restores it
			}
		}
		store.Delete(SlotKey(spaceOldJournal, group, slot))
	}
	if len(j.before) == 0 {
		return errJournal
	}
	store.Set(RecordKey(group), j.before)
	store.Commit(mark)
	return nil
}

func (m *migration) copyTrees() error {
	raw, ok := m.backend.Peek(groupKey(spaceTrees, m.o.Group))
	if !ok {
		return nil
	}
	r := wire.NewReader(raw)
	r.U64() // their boundary
	if m.builder.partitions = decodeForest(&r); r.Done() != nil {
		return fmt.Errorf("%w: the tree roots of the previous storage layout are invalid", rowstore.ErrCorrupt)
	}
	source := func(w packed.Want) []byte {
		raw, _ := m.backend.Peek(append(groupKey(spaceOldNodes, m.o.Group), w.Digest[:]...))
		return m.advance(raw)
	}
	for _, root := range m.builder.roots()[1:] {
		f := packed.Fetch{Editor: &m.builder.editor, Window: 1, Source: source}
		for f.Start(root.Digest); !f.Fill(new(nodeWindow)); {
			m.releaseNodes()
		}
		if len(f.Wanted) > 0 {
			return fmt.Errorf("%w: tree node %s is missing or invalid", rowstore.ErrCorrupt, f.Wanted[0].Digest)
		}
		*root = f.Tree
	}
	return nil
}

func (m *migration) applyJournal() (err error) {
	changes := map[string]packed.Row{}
	apply := func(boundary bool) {
		rows := make([]packed.Row, 0, len(changes))
		for _, key := range slices.Sorted(maps.Keys(changes)) {
			rows = append(rows, changes[key])
		}
		m.builder.apply(rows, boundary)
		clear(changes)
	}
	lo, hi := spaceBounds(spaceOldJournal, m.o.Group)
	m.o.Store.Scan(lo, hi, func(_, raw []byte) bool {
		var j *journal
		if j, err = decodeJournal(m.advance(raw)); err != nil {
			return false
		}
		for _, row := range j.changes {
			changes[string(row.Key)] = row
		}
		if j.boundary {
			apply(true)
		}
		return true
	})
	apply(false)
	return err
}

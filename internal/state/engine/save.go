package engine

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Freeze returns the current state, which is that after slot seq, as a Version. The
// caller passes it to Hash at once and to Release eventually.
func (e *Engine) Freeze(seq uint64, record []byte) *Version {
	v := &Version{seq: seq, record: record, number: e.garbage.pin(), backend: e.backend, own: e.active,
		view: rowstore.NewView(e.backend), buffers: []*buffer{e.active}}
	for _, older := range slices.Backward(e.unsaved) {
		v.buffers = append(v.buffers, older.own)
	}
	e.unsaved, e.frozenSize = append(e.unsaved, v), e.frozenSize+e.active.size
	e.dropResumePoint() // cleaning would not see its nodes
	e.startBuffer(seq)
	return v
}

// Hash computes v's trees in the background and calls done with the state root, unless
// the engine fails. stagger, if not nil, wraps the work.
//
// The same job takes a step of cleaning, so that v needs none of the segments that this empties.
func (e *Engine) Hash(v *Version, boundary bool, stagger func(func()) func(), done func(root wire.Digest)) {
	b, values := &e.builder, e.values
	v.boundary = boundary
	var root wire.Digest
	var lastSegment uint32
	var unused []uint32
	var cleaning, defragmenting bool
	work := func() {
		b.apply(v.own.changes(values), boundary)
		unused = b.cleaner.step(&b.trees, &b.editor)
		cleaning, defragmenting = b.cleaner.wantsStep(), b.cleaner.thorough
		check(e.backend, b.editor.Err)
		v.trees, v.replaced = b.trees, b.editor.Finish()
		root, lastSegment = v.Head().Root(), b.lastSegment()
	}
	if stagger != nil {
		work = stagger(work)
	}
	e.o.Run(work, func() {
		if v.hashed = e.Err() == nil; v.hashed {
			e.garbage.update(v.number, func(p *pin) { p.lastSegment = lastSegment })
			e.garbage.unusedAfter(v.number-1, unused)
			e.cleaning = cleaning
			if defragmenting {
				e.uncleaned = v.number
			}
			done(root)
			e.SaveUpTo(0)
			if e.observer != nil {
				e.observer.Hashed(e.o.Run)
			}
		}
	})
}

// Retire promises that no job that reads v is queued any more. A later save runs after
// those that are, so it need not wait for Release to drop v's segments.
func (e *Engine) Retire(v *Version) { e.garbage.update(v.number, func(p *pin) { p.retired = true }) }

// Release ends the use of v. No job may still be reading it.
func (e *Engine) Release(v *Version) {
	check(e.backend, v.view.Close())
	e.garbage.unpin(v.number)
}

// SaveUpTo promises that no restart needs a state before slot seq. Versions up to it are
// saved as soon as they are hashed.
func (e *Engine) SaveUpTo(seq uint64) {
	e.saveUpTo = max(e.saveUpTo, seq)
	for _, v := range slices.Clone(e.unsaved) {
		if v.hashed && !v.saving && v.seq <= e.saveUpTo {
			e.save(v)
		}
	}
}

// save writes v's buffer to the backend. Reads may see the batch at any moment, because
// the buffer hides the rows that it changes until the job has finished. For the same
// reason they can use v's trees at once, and they must: the batch drops older segments.
func (e *Engine) save(v *Version) {
	v.saving, e.saved = true, v.trees
	e.tiersChanged()
	drop := e.garbage.collect(v.number, true)
	e.o.Run(func() {
		if e.native {
			e.store(v, drop)
			v.buffers = nil // the rows are now the version's own
			check(e.backend, v.view.Renew())
		}
	}, func() {
		if !e.native {
			e.store(v, drop)
		}
		e.unsaved, e.frozenSize = slices.Delete(e.unsaved, 0, 1), e.frozenSize-v.own.size
		e.garbage.saved, e.gaps.list = v.number, nil
		e.backend.Evict(v.replaced)
		v.own, v.replaced = nil, nil
		e.tiersChanged()
	})
}

func (e *Engine) store(v *Version, drop []uint32) {
	b := v.own
	e.commit(e.backend.NewSortedBatch(b.size), v, drop)
	for key, c := range b.cells {
		if c.kind != spilled {
			continue
		}
		from := slices.Concat(b.spill, key)
		value, ok := e.backend.Peek(from)
		if !ok {
			e.backend.Fail(ErrMismatch)
			return
		}
		e.unspill(from, key, value)
	}
}

// unspill moves a spilled value of a saved buffer to its row. Together these values may
// not fit in one batch, so they follow it, and a restart finishes the move.
func (e *Engine) unspill(from, key, value []byte) {
	batch := e.backend.NewBatch(len(value))
	batch.Set(key, value)
	batch.Delete(from)
	batch.Commit()
}

// recoverSpilled moves the spilled values of the saved version and discards later ones.
func (e *Engine) recoverSpilled() {
	rows, unsaved := e.backend.Snapshot(), SlotKey(spaceSpill, e.o.Group, e.o.Store.Applied()+1)
	lo, hi := spaceBounds(spaceSpill, e.o.Group)
	rows.Scan(lo, hi, func(key, value []byte) bool {
		if len(key) > len(unsaved) && bytes.Compare(key, unsaved) < 0 {
			e.unspill(key, key[len(unsaved):], value)
			return true
		}
		batch := e.backend.NewBatch(0)
		batch.DeleteRange(key, hi)
		batch.Commit()
		return false
	})
	check(e.backend, rows.Close())
}

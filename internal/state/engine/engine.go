package engine

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// DefaultBufferBytes is the default of Options.BufferBytes.
const DefaultBufferBytes = 128 << 20

// valuesShare is the part of Options.BufferBytes that the cache of large values gets in addition.
const valuesShare = 2

// ErrMismatch reports rows that contradict their trees.
var ErrMismatch = fmt.Errorf("%w: the stored rows do not match the state root", rowstore.ErrCorrupt)

// Options of an Engine.
type Options struct {
	Store rowstore.Store
	Group uint64
	// BufferBytes is the size of all write buffers above which values spill to the store.
	// The row caches and the smallest segment are fractions of it.
	BufferBytes int
	// Run runs work in the background, in order, and then done on the caller's goroutine.
	Run func(work, done func())
	// Partial says that the stored rows are not the state of any slot.
	Partial bool
	// Owner lets an Import continue the work of one that the same owner began before the store was opened. It
	// is a node's key, because a new key trusts nothing that an intruder may have left. Zero: imports start over.
	Owner wire.Digest
	// Repairing says that the store is Damaged, but that its readable tree nodes can be trusted.
	Repairing bool
	// Stable is the slot to which rows in the first layout are rolled back.
	Stable uint64
	// Migrate is host.Options.Migrate.
	Migrate func(need uint64) (progress func(done, total uint64), err error)
}

// Observer is implemented by the simulator's Store, whose checkers compare every slot's
// writes across replicas before any of them reaches the store.
type Observer interface {
	Wrote(op Op, key, value []byte, existed bool)
	Reached(seq uint64, record []byte, how Transition)
	// Hashed follows the job that hashes a version. run is Options.Run.
	Hashed(run func(work, done func()))
}

// Transition says how an Engine came to a record.
type Transition uint8

// Transitions.
const (
	Executed Transition = iota
	Invalidated
	Installed
)

// Engine is the state of one replica.
type Engine struct {
	o        Options
	backend  rowstore.Backend
	native   bool // the backend is the store's own, and takes batches from jobs
	observer Observer
	builder  builder
	base     *Engine // of an Overlay; else nil

	active     *buffer
	slot       uint32     // counts EndSlot
	unsaved    []*Version // oldest first
	frozenSize int        // bytes of their buffers
	saved      trees      // of the newest version whose save has begun
	partial    bool       // rows and trees may disagree, and reads find nothing
	suspect    bool       // the trees were not verified by this process, and are partial
	damaged    bool       // see Damaged

	iterators []*iterator // one for each depth of nested scans
	scans     int         // in progress
	caches    rowCaches
	lookups   uint64
	values    *rowstore.Values
	gaps      gaps

	saveUpTo  uint64
	garbage   reclaimer
	cleaning  bool   // see Cleaning
	uncleaned uint64 // the newest version that was hashed before the cleaning of a defragmentation had ended

	importing    *Import      // the newest, until it is installed
	resume       *resumePoint // nil unless only imports have changed the state since it began
	resumeStored bool         // its row exists
}

// Open opens the state in a store, and migrates it if it has the first layout.
func Open(o Options) (*Engine, error) {
	o.BufferBytes = cmp.Or(o.BufferBytes, DefaultBufferBytes)
	e := &Engine{o: o, caches: newRowCaches(o.BufferBytes), native: true, partial: o.Partial, suspect: o.Partial, values: rowstore.NewValues(o.BufferBytes / valuesShare)}
	if e.observer, _ = o.Store.(Observer); e.observer != nil && o.Partial {
		e.observer.Reached(o.Store.Applied(), nil, Invalidated)
	}
	o.Store.Commit(o.Store.Applied()) // the driver's own writes
	e.damaged = Damaged(o.Store)
	old := hasFirstLayout(o.Store, o.Group)
	raw, exists := o.Store.Get(groupKey(spaceTrees, o.Group))
	var progress func(done, total uint64)
	var err error
	if exists = exists && !old; exists {
		if e.saved, e.native, err = decodeTrees(raw); err != nil {
			return nil, fmt.Errorf("%w: tree roots: %w", rowstore.ErrCorrupt, err)
		}
	} else if o.Migrate != nil {
		if progress, err = o.Migrate(migrationSpace(o.Store, o.Group)); err != nil {
			return nil, err
		}
	}
	minSegment := max(o.BufferBytes/32, 1<<10)
	if p, ok := o.Store.(rowstore.Provider); ok && e.native {
		e.backend = p.Backend(o.Store, minSegment)
	}
	if e.backend == nil {
		if exists && e.native {
			return nil, errors.New("this store keeps its trees in segment files; pass the *storage.PebbleRows itself instead of a wrapper")
		}
		e.backend, e.native = rowstore.Emulate(o.Store, groupKey(spaceNodes, o.Group), minSegment), false
	}
	e.builder = newBuilder(e.saved, e.backend, int64(minSegment))
	if old {
		check(e.backend, e.migrate(progress))
	}
	e.recoverSpilled()
	e.loadResumePoint()
	e.startBuffer(o.Store.Applied())
	return e, e.Err()
}

func check(backend rowstore.Backend, err error) {
	if err != nil {
		backend.Fail(err)
	}
}

// Err returns the first failure. Whatever was read since may be wrong, and nothing more is saved.
func (e *Engine) Err() error { return e.backend.Err() }

// startBuffer starts the buffer of the slots after seq.
func (e *Engine) startBuffer(seq uint64) {
	e.active = &buffer{spill: SlotKey(spaceSpill, e.o.Group, seq+1)}
	e.tiersChanged()
}

// Buffered returns the number of rows written since the last checkpoint, and the bytes of
// all buffers that are not saved.
func (e *Engine) Buffered() (rows, size int) { return e.active.rows, e.active.size + e.frozenSize }

// HasFrozen reports whether a version has yet to be saved.
func (e *Engine) HasFrozen() bool { return len(e.unsaved) > 0 }

// Cleaning reports whether the trees' segments are being cleaned. Each new version takes a step of
// that, so an idle replica should freeze and hash its state again.
func (e *Engine) Cleaning() bool { return e.cleaning && !e.partial }

// Local starts a batch for rows that are not replicated. The caller commits it at once.
func (e *Engine) Local() rowstore.Batch { return e.backend.NewBatch(0) }

// commit stores v's record, its own rows that did not spill, and its trees, in key order.
func (e *Engine) commit(batch rowstore.SortedBatch, v *Version, drop []uint32) {
	batch.SetApplied(v.seq, drop)
	batch.Set(RecordKey(e.o.Group), v.record)
	for key, c := range v.own.cells {
		switch c.kind {
		case inline:
			batch.Set(key, v.own.bytes(c.value))
		case deleted:
			batch.Delete(key)
		}
	}
	batch.Set(groupKey(spaceTrees, e.o.Group), v.trees.encode(e.native))
	batch.Commit()
}

// reset makes the builder's trees the saved ones. Nothing may be buffered.
func (e *Engine) reset(seq uint64, record []byte, how Transition) {
	e.saved, e.partial, e.caches, e.gaps.list = e.builder.trees, how == Invalidated, newRowCaches(e.o.BufferBytes), nil
	e.values = rowstore.NewValues(e.o.BufferBytes / valuesShare) // it may have read values that the transfer finds to be corrupt
	batch := e.backend.NewBatch(0)
	if e.damaged {
		e.damaged = false
		batch.Delete([]byte(rowstore.DamageKey))
	}
	e.storeResumePoint(batch)
	e.commit(batch, &Version{seq: seq, record: record, own: &buffer{}, trees: e.saved}, nil)
	if e.startBuffer(seq); e.observer != nil {
		e.observer.Reached(seq, record, how)
	}
}

// Verify checks every digest of the saved trees and compares every row with them. No job
// may be running.
func (e *Engine) Verify() error { return e.VerifyExcept(nil) }

// VerifyExcept is Verify for a store that may lack the rows that omit accepts.
func (e *Engine) VerifyExcept(omit Omit) error {
	for _, root := range e.saved.roots() {
		if err := packed.Verify(e.backend, *root); err != nil {
			return err
		}
	}
	return e.VerifyRows(omit)
}

// VerifyRows is VerifyExcept for trees that this process has hashed already.
func (e *Engine) VerifyRows(omit Omit) (err error) {
	rows, s := e.backend.Snapshot(), newSearch(e.backend, unknownRows(), e.saved)
	for s.omit = omit; !s.over && err == nil; {
		if f := s.step(rows); len(f.Missing)+len(f.extra) > 0 {
			err = ErrMismatch
		}
	}
	return errors.Join(cmp.Or(e.Err(), err), rows.Close())
}

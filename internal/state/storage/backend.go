package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Backend implements rowstore.Provider.
func (r *PebbleRows) Backend(outer rowstore.Store, minSegment int) rowstore.Backend {
	if same, _ := outer.(*PebbleRows); same != r {
		return nil
	}
	if minSegment > 0 {
		r.trees.minSegment = minSegment
	}
	return backend{r, &r.trees}
}

type backend struct {
	*PebbleRows
	*treeFiles
}

var (
	_ rowstore.Backend       = backend{}
	_ rowstore.Bounded       = backend{}
	_ rowstore.Upkeep        = backend{}
	_ rowstore.SpaceReporter = backend{}
)

// Fail implements rowstore.Backend.
func (b backend) Fail(err error) { b.fail(err) }

// sink takes the keys of one atomic change. It is a *pebble.Batch or an *ingestion.
type sink interface {
	Set(key, value []byte, _ *pebble.WriteOptions) error
	Delete(key []byte, _ *pebble.WriteOptions) error
	Commit(*pebble.WriteOptions) error
	Close() error
}

// rowBatch is what both kinds of batch share.
type rowBatch struct {
	r       *PebbleRows
	sink    sink
	key     []byte
	applied *uint64
	deletes int64
}

func (b *rowBatch) rowKey(key []byte) []byte {
	b.key = append(append(b.key[:0], rowPrefix), key...)
	return b.key
}

// Set implements rowstore.SortedBatch.
func (b *rowBatch) Set(key, value []byte) { b.r.check(b.sink.Set(b.rowKey(key), value, nil)) }

// Delete implements rowstore.SortedBatch.
func (b *rowBatch) Delete(key []byte) {
	b.deletes++
	b.r.check(b.sink.Delete(b.rowKey(key), nil))
}

// SetApplied implements rowstore.SortedBatch. Its keys ascend, and sort before all rows.
func (b *rowBatch) SetApplied(seq uint64, drop []uint32) {
	table, err := b.r.trees.nextTable(drop)
	b.applied = &seq
	b.r.check(errors.Join(err, b.sink.Set(appliedKey, binary.BigEndian.AppendUint64(nil, seq), nil),
		b.sink.Set(layoutKey, []byte{treeLayout}, nil), b.sink.Set(treesKey, table, nil)))
}

// Commit implements rowstore.SortedBatch.
func (b *rowBatch) Commit() {
	r := b.r
	if r.Err() == nil {
		r.check(b.sink.Commit(pebble.NoSync))
		r.garbage.deleted(b.deletes)
	}
	if r.check(b.sink.Close()); b.applied == nil || r.Err() != nil {
		return
	}
	r.applied.Store(*b.applied)
	if r.trees.syncing.TryLock() { // else a later commit reclaims
		r.reclaim()
		r.trees.syncing.Unlock()
	}
}

// NewBatch implements rowstore.Backend.
func (b backend) NewBatch(size int) rowstore.Batch {
	batch := b.db.NewBatchWithSize(size)
	return &memTableBatch{rowBatch{r: b.PebbleRows, sink: batch}, batch}
}

// memTableBatch is a batch that goes into Pebble's memtable.
type memTableBatch struct {
	rowBatch
	batch *pebble.Batch
}

// DeleteRange implements rowstore.Batch.
func (b *memTableBatch) DeleteRange(lo, hi []byte) {
	b.r.check(b.batch.DeleteRange(bytes.Clone(b.rowKey(lo)), b.rowKey(hi), nil))
}

// Commit implements rowstore.Batch.
func (b *memTableBatch) Commit() {
	size := b.batch.Len()
	b.rowBatch.Commit()
	b.r.buffered(size)
	b.r.throttle(size)
}

// NewSortedBatch implements rowstore.Backend. One that is half of a flush by itself
// bypasses the memtable.
func (b backend) NewSortedBatch(size int) rowstore.SortedBatch {
	if int64(size) < b.growth.flushBytes()/2 {
		return reclaimingBatch{b.NewBatch(size), b.PebbleRows, size}
	}
	return reclaimingBatch{&rowBatch{r: b.PebbleRows, sink: newIngestion(b.PebbleRows)}, b.PebbleRows, size}
}

// reclaimingBatch is a batch whose caller can wait for the disk.
type reclaimingBatch struct {
	rowstore.SortedBatch
	r    *PebbleRows
	size int // bytes
}

// Dropped tree files may wait for the next flush while they are below both of these.
const (
	minDroppedBytes = 16 << 20
	droppedShare    = 4 // part of the tree files in use
)

// Commit implements rowstore.SortedBatch. It flushes if that frees much space.
func (b reclaimingBatch) Commit() {
	b.r.yieldToMerges(b.size)
	b.SortedBatch.Commit()
	if live, dropped := b.r.trees.sizes(); dropped > max(live/droppedShare, minDroppedBytes) {
		_, err := b.r.Flush()
		b.r.check(err)
	}
}

// Reclaimable returns the bytes of unused tree files that the next Flush deletes.
func (r *PebbleRows) Reclaimable() int64 {
	_, dropped := r.trees.sizes()
	return dropped
}

// reclaim unlinks the tree files that no crash can bring back into use. The caller holds
// r.trees.syncing.
func (r *PebbleRows) reclaim() {
	if r.Reclaimable() == 0 {
		return
	}
	it, err := r.db.NewIter(&pebble.IterOptions{OnlyReadGuaranteedDurable: true, LowerBound: treesKey, UpperBound: []byte{rowPrefix}})
	if err != nil {
		r.fail(err)
		return
	}
	var durable uint64
	if it.First() {
		durable, _, err = decodeTreeTable(it.Value())
	}
	if r.check(errors.Join(err, it.Close())); r.Err() == nil {
		r.check(r.trees.unlink(durable))
	}
}

// finishBytes is the least that a call of Scrub advances in the tree files after the last row.
const finishBytes = 8 << 20

// scrubTrees verifies tree files in turn, size bytes per call on average, and reports whether
// the pass is over. It ends with the file that was the newest when finish was first set.
func (r *PebbleRows) scrubTrees(size int, finish bool) (over bool) {
	s := &r.scrubbedTrees
	s.Lock()
	defer s.Unlock()
	table, _ := r.get(r.db, treesKey, nil)
	_, files, err := decodeTreeTable(table)
	r.check(err)
	if finish && len(files) > 0 {
		size, s.end = max(size, finishBytes), cmp.Or(s.end, uint64(files[len(files)-1].number))
	}
	s.earn(size)
	for _, f := range files {
		number := uint64(f.number)
		if number <= s.last || finish && number > s.end {
			continue
		}
		if !s.spend(number, int64(f.size)) {
			return false
		}
		// Cleaning may have dropped the file in the meantime.
		if err := r.trees.verify(r.fsys, f); err != nil && r.trees.file(f.number) != nil {
			r.fail(err)
		}
	}
	if s.credit = 0; finish {
		s.last, s.end = 0, 0
	}
	return finish
}

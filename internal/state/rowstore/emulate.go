package rowstore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sync"

	"github.com/tagma-db/tagma/machine"
)

// emulated is a Backend on a plain Store. Only the goroutine that owns a Store may write
// to it, so appended nodes wait in memory until that goroutine commits a batch.
//
//	prefix                         → number 4 and size 4 of each segment
//	prefix | segment 4 | offset 4  → node
type emulated struct {
	Store
	prefix     []byte
	minSegment int

	mu       sync.Mutex
	segments []Segment         // ascending
	limit    uint32            // of the last segment
	pending  map[string][]byte // nodes appended since the last commit, by row key
	err      error
}

// Emulate returns a Backend that keeps nodes in the rows of store under prefix. Its
// batches must be used by the goroutine that owns store.
func Emulate(store Store, prefix []byte, minSegment int) Backend {
	e := &emulated{Store: store, prefix: slices.Clip(prefix), minSegment: minSegment, pending: map[string][]byte{}}
	for table, _ := store.Peek(prefix); len(table) >= 8; table = table[8:] {
		e.segments = append(e.segments, Segment{Number: binary.BigEndian.Uint32(table), Size: binary.BigEndian.Uint32(table[4:])})
	}
	return e
}

func (e *emulated) key(segment, offset uint32) []byte {
	return binary.BigEndian.AppendUint64(e.prefix, uint64(segment)<<32|uint64(offset))
}

// AppendCached implements Nodes.
func (e *emulated) AppendCached(_ Stream, raw, _ []byte) (Address, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if n := len(e.segments); n == 0 || e.segments[n-1].Size >= e.limit {
		e.roll()
	}
	tail := &e.segments[len(e.segments)-1]
	a := Address{tail.Number, tail.Size, uint32(len(raw)), Checksum(raw)}
	tail.Size += a.Size
	e.pending[string(e.key(a.Segment, a.Offset))] = bytes.Clone(raw)
	return a, e.err
}

// roll starts the next segment. The caller holds e.mu.
func (e *emulated) roll() {
	total, last := int64(0), uint32(0)
	for _, s := range e.segments {
		total, last = total+int64(s.Size), s.Number
	}
	e.segments, e.limit = append(e.segments, Segment{Number: last + 1}), SegmentLimit(total, e.minSegment)
}

// Read implements Nodes.
func (e *emulated) Read(a Address, _ *[]byte) ([]byte, error) {
	key := e.key(a.Segment, a.Offset)
	e.mu.Lock()
	raw, ok := e.pending[string(key)]
	e.mu.Unlock()
	if !ok {
		raw, _ = e.Peek(key)
	}
	return raw, a.Verify(raw)
}

// Evict implements Nodes. Caching is left to the Store.
func (e *emulated) Evict([]Address) {}

// Segments implements Backend.
func (e *emulated) Segments() []Segment {
	e.mu.Lock()
	defer e.mu.Unlock()
	segments := slices.Clone(e.segments)
	if len(segments) > 0 {
		segments[len(segments)-1].Open = true
	}
	return segments
}

// Fail implements Backend.
func (e *emulated) Fail(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.err = cmp.Or(e.err, err)
}

// Err implements Backend.
func (e *emulated) Err() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return cmp.Or(e.Store.Err(), e.err)
}

// NewReader implements Backend.
func (e *emulated) NewReader() Reader { return peeker(e.Peek) }

type peeker func(key []byte) ([]byte, bool)

// Get implements Reader.
func (p peeker) Get(key []byte) ([]byte, bool) { return p(key) }

// Close implements Reader.
func (peeker) Close() {}

// FixRows implements Backend.
func (e *emulated) FixRows() FixedRows { return snapshotRows{e.Snapshot(), e} }

type snapshotRows struct {
	machine.Snapshot
	backend Backend
}

// NewReader implements FixedRows.
func (s snapshotRows) NewReader() Reader { return peeker(s.Get) }

// Close implements FixedRows.
func (s snapshotRows) Close() {
	if err := s.Snapshot.Close(); err != nil {
		s.backend.Fail(err)
	}
}

// NewBatch implements Backend.
func (e *emulated) NewBatch(int) Batch { return &emulatedBatch{e, e.Applied()} }

// NewSortedBatch implements Backend.
func (e *emulated) NewSortedBatch(size int) SortedBatch { return e.NewBatch(size) }

// emulatedBatch is the Store's open step.
type emulatedBatch struct {
	*emulated
	applied uint64
}

// DeleteRange implements Batch.
func (b *emulatedBatch) DeleteRange(lo, hi []byte) {
	var keys [][]byte
	b.Scan(lo, hi, func(key, _ []byte) bool {
		keys = append(keys, bytes.Clone(key))
		return true
	})
	for _, key := range keys {
		b.Delete(key)
	}
}

// SetApplied implements Batch.
func (b *emulatedBatch) SetApplied(seq uint64, drop []uint32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.applied = seq
	for _, n := range drop {
		b.DeleteRange(b.key(n, 0), b.key(n+1, 0))
	}
	b.segments = slices.DeleteFunc(b.segments, func(s Segment) bool { return slices.Contains(drop, s.Number) })
}

// Commit implements Batch.
func (b *emulatedBatch) Commit() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(b.pending)) {
		b.Set([]byte(key), b.pending[key])
	}
	clear(b.pending)
	var table []byte
	for _, s := range b.segments {
		table = binary.BigEndian.AppendUint64(table, uint64(s.Number)<<32|uint64(s.Size))
	}
	b.Set(b.prefix, table)
	b.Store.Commit(b.applied)
}

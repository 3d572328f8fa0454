package engine

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Op is a kind of write.
type Op uint8

// Add is Set for a row that is known not to exist.
const (
	Set Op = iota
	Add
	Delete
)

// maxUnspilled is the longest value that stays in the buffer whatever the limit.
const maxUnspilled = 64

// Absent is the length of a row that does not exist.
const Absent = -1

// Write changes a replicated row. It reports whether this is the slot's first write to the
// row, and the length of the value that a Set or Delete replaced, or Absent. Both
// follow from the order alone: the protocol counts them.
func (e *Engine) Write(op Op, key, value []byte) (first bool, replaced int) {
	if e.observer != nil {
		_, exists := e.Length(key)
		e.observer.Wrote(op, key, value, exists)
	}
	b := e.active
	c, existed := b.upsert(key)
	switch first, replaced = !existed || c.slot != e.slot, Absent; {
	case op == Add:
	case !existed:
		if it := e.iterator(); it.find(key, 1) {
			replaced = int(it.length())
			if digest, large := it.largeDigest(); large {
				e.values.Remove(digest)
			}
		}
	case c.kind != deleted:
		replaced = int(b.length(c))
	}
	kind := inline
	if op == Delete {
		kind = deleted
	} else if e.gaps.fill(key); len(value) > maxUnspilled && e.frozenSize+b.size+len(value) > e.o.BufferBytes {
		kind = spilled
	}
	for _, cache := range e.caches.list {
		cache.wrote(key, value, op)
	}
	e.caches.wroteResident(op, key, value)
	if kind == spilled || c.kind == spilled {
		value = e.spill(key, value, kind)
	}
	if kind == spilled && c.kind == spilled && !first { // a View may share what an earlier slot wrote
		copy(b.bytes(c.value), value)
	} else {
		c.value = b.keep(value)
	}
	c.slot, c.kind, c.digest = e.slot, kind, 0
	return first, replaced
}

// spill writes or removes the backend's copy of a buffered value, and returns what the
// cell holds. The protocol bounds the keys between checkpoints but not the values: a
// small request can write or answer megabytes.
func (e *Engine) spill(key, value []byte, kind cellKind) []byte {
	batch := e.backend.NewBatch(len(value))
	defer batch.Commit()
	if key = slices.Concat(e.active.spill, key); kind != spilled {
		batch.Delete(key)
		return value
	}
	batch.Set(key, value)
	digest := sha256.Sum256(value)
	return binary.BigEndian.AppendUint64(digest[:], uint64(len(value)))
}

// EndSlot ends the writes of a slot, after which the group has the given record.
func (e *Engine) EndSlot(seq uint64, record []byte) {
	if e.slot++; e.observer != nil {
		e.observer.Reached(seq, record, Executed)
	}
}

// iterator reads the current state.
type iterator struct {
	merger
	backend rowstore.Backend
	values  *rowstore.Values
	reader  rowstore.Reader // opened by the first scan that needs a saved value
	scanned func() []byte   // returns the current value during a scan
	end     []byte
}

// iterator returns one that no scan is using.
func (e *Engine) iterator() *iterator {
	if e.scans == len(e.iterators) {
		tiers := []cursor{&bufferCursor{buffer: e.active}}
		for _, v := range slices.Backward(e.unsaved) {
			tiers = append(tiers, &bufferCursor{buffer: v.own})
		}
		if !e.partial {
			tiers = append(tiers, e.saved.cursors(e.backend)...)
		}
		it := &iterator{merger: newMerger(tiers), backend: e.backend, values: e.values}
		it.scanned = func() []byte { return it.value(it.read) }
		e.iterators = append(e.iterators, it)
	}
	return e.iterators[e.scans]
}

func (it *iterator) read(key []byte) ([]byte, bool) {
	if it.reader == nil {
		it.reader = it.backend.NewReader()
	}
	return it.reader.Get(key)
}

// value returns the current row's value; saved reads it if no buffer has it.
func (it *iterator) value(saved func(key []byte) ([]byte, bool)) (value []byte) {
	var ok bool
	if c, buffered := it.tiers[it.top].(*bufferCursor); buffered {
		value, ok = c.buffer.value(c.cell(), it.backend.Peek)
	} else if value = it.cached(); value != nil {
		ok = true
	} else {
		value, ok = saved(it.key)
	}
	if !ok || uint64(len(value)) != it.length() {
		it.backend.Fail(ErrMismatch)
		return nil
	}
	return value
}

// largeDigest returns the digest of the current row, if that is saved and large enough to be cached.
func (it *iterator) largeDigest() (digest wire.Digest, large bool) {
	if trees, saved := it.tiers[it.top].(*forestCursor); saved && trees.Length() >= rowstore.MinCachedValue {
		return trees.Digest(), true
	}
	return digest, false
}

// cached returns the current row's value from the cache, or nil.
func (it *iterator) cached() []byte {
	if digest, large := it.largeDigest(); large {
		return slices.Clip(it.values.Get(digest))
	}
	return nil
}

// EndReads closes the readers that scans keep open, which pin the backend's memory and files.
func (e *Engine) EndReads() {
	for _, it := range e.iterators {
		if it.reader != nil {
			it.reader.Close()
			it.reader = nil
		}
	}
}

// tiersChanged discards the iterators.
func (e *Engine) tiersChanged() {
	e.EndReads()
	e.iterators = nil
}

// Length returns the length of a row's value without reading it.
func (e *Engine) Length(key []byte) (length int, ok bool) {
	e.lookups++
	if it := e.iterator(); it.find(key, 0) {
		return int(it.length()), true
	}
	return 0, false
}

// Digest returns the SHA-256 and the length of a row's value. It reads no saved value, because the trees have both.
func (e *Engine) Digest(key []byte) (digest wire.Digest, length int, ok bool) {
	it := e.iterator()
	if !it.find(key, 0) {
		return digest, 0, false
	}
	c, buffered := it.tiers[it.top].(*bufferCursor)
	if !buffered {
		return it.tiers[it.top].(*forestCursor).Digest(), int(it.length()), true
	}
	if c.buffer == e.active {
		c.buffer.keepDigest(c.page, c.at)
	}
	return c.buffer.digest(c.cell()), int(it.length()), true
}

// Get is machine.Rows.Get for replicated rows.
func (e *Engine) Get(key []byte) (value []byte, ok bool) {
	_, value, ok = e.First(key, 0)
	return value, ok
}

// Borrow is Get that does not copy the value, which is valid until the next call of the Engine, and
// displaces nothing from the caches. It is fastest for keys that ascend.
func (e *Engine) Borrow(key []byte) (value []byte, ok bool) {
	e.lookups++
	it := e.iterator()
	if !it.find(key, 0) {
		return nil, false
	}
	if value = it.cached(); value != nil {
		return value, true
	}
	value = it.scanned()
	if digest, large := it.largeDigest(); large {
		e.values.AddRead(digest, value)
	}
	return value, e.Err() == nil
}

// First is machine.Rows.First for replicated rows.
func (e *Engine) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	if e.base != nil && !e.active.hasPrefix(prefix) {
		// The base's caches are warm. The copies keep a machine that edits a row in place out of them.
		key, value, ok = e.base.First(prefix, rest)
		return bytes.Clone(key), bytes.Clone(value), ok
	}
	tail, short := tailOf(prefix)
	if !short {
		return e.lookUp(prefix, rest)
	}
	if row, resident := e.caches.resident(prefix, tail, rest); resident {
		key, value, ok = splitRow(row, len(prefix)+rest)
		e.checkResident(prefix, rest, key, value)
	} else if key, value, ok = e.lookUp(prefix, rest); e.Err() == nil {
		e.caches.addResident(prefix, residentRow{tail: tail, rest: rest}, key, value)
	}
	return key, value, ok
}

// lookUp is First without the resident rows.
func (e *Engine) lookUp(prefix []byte, rest int) (key, value []byte, ok bool) {
	e.lookups++
	cache := e.caches.of(rest)
	entry, n := cache.get(prefix), len(prefix)+rest
	if entry == nil {
		it := e.iterator()
		if rest != 0 && it.lacks(prefix, rest) {
			return nil, nil, false // not cached, so that inserts do not evict the rows in use
		}
		if entry = new(cachedRow); e.first(it, prefix, rest) {
			if value = it.value(e.backend.Peek); e.Err() != nil {
				return nil, nil, false
			} else if !cache.admits(n + len(value)) {
				return bytes.Clone(it.key), value, true
			}
			entry.row = slices.Concat(it.key, value)
		}
		cache.add(prefix, entry)
	}
	return splitRow(entry.row, n)
}

// splitRow takes apart a cachedRow's row, whose key has n bytes.
func splitRow(row []byte, n int) (key, value []byte, ok bool) {
	if row == nil {
		return nil, nil, false
	}
	return row[:n:n], slices.Clip(row[n:]), true
}

// Lookups counts the lookups and scans that resident rows have not answered.
func (e *Engine) Lookups() uint64 { return e.lookups }

func (e *Engine) first(it *iterator, prefix []byte, rest int) bool {
	if rest == 0 {
		return it.find(prefix, 0)
	}
	it.end = prefixEnd(append(it.end[:0], prefix...))
	for it.seek(prefix, false); e.gaps.skip(&it.merger, prefix, it.end); it.step() {
		if len(it.key) == len(prefix)+rest {
			return true
		}
	}
	return false
}

// SetBufferBytes changes Options.BufferBytes. What is held already drains as usual.
func (e *Engine) SetBufferBytes(size int) {
	e.o.BufferBytes = size
	e.values.SetLimit(size / valuesShare)
	e.caches.limit = cacheLimit(size)
}

// Scan yields the replicated rows in [lo, hi) until yield returns false. Keys and lengths
// come from the trees; the backend's rows are read only if yield calls value. yield may
// read. It must not write, but if it does, the scan continues alike on every replica.
func (e *Engine) Scan(lo, hi []byte, back bool, yield func(key []byte, length int, value func() []byte) bool) {
	e.lookups++
	it, from := e.iterator(), lo
	if back {
		from = hi
	}
	e.scans++
	defer func() { e.scans-- }()
	buffered := e.active.rows
	for it.seek(from, back); e.gaps.skip(&it.merger, lo, hi) && yield(slices.Clip(it.key), int(it.length()), it.scanned); {
		if buffered == e.active.rows {
			it.step()
		} else if buffered = e.active.rows; back { // an insert has shifted the cells under the cursor
			it.seek(bytes.Clone(it.key), true)
		} else {
			it.seek(successor(it.key), false)
		}
	}
}

// Compare is an ascending Scan in which yield can ask whether a row has a value. For a saved row,
// the digest in the tree answers that.
func (e *Engine) Compare(lo, hi []byte, yield func(key []byte, length int, has func(value []byte) bool) bool) {
	it := e.iterator() // the one that Scan takes
	has := func(value []byte) bool {
		if _, buffered := it.tiers[it.top].(*bufferCursor); buffered {
			return bytes.Equal(it.scanned(), value)
		}
		return it.row().Value == sha256.Sum256(value)
	}
	e.Scan(lo, hi, false, func(key []byte, length int, _ func() []byte) bool { return yield(key, length, has) })
}

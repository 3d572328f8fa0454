package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Scrub reads rows from a key on, about as many bytes as said but one row at least,
// so that damage shows as the store's error before somebody needs them. It returns
// the key to go on from, nil after the last, and may run beside everything else.
//
// Rows may come from a cache, so Scrub also verifies on disk every table file that
// begins among them and, after the last row, the start of Pebble's manifest. It
// verifies the tree files at the same pace; while some remain after the last row, it
// returns a key beyond that row.
func (r *PebbleRows) Scrub(from []byte, size int) (next []byte) {
	budget, beyond := size, append([]byte{}, from...)
	r.scan(r.db, from, nil, false, func(key, value []byte) bool {
		if size <= 0 {
			next = bytes.Clone(key)
			return false
		}
		size -= len(key) + len(value)
		beyond = append(append(beyond[:0], key...), 0)
		return true
	})
	for _, t := range r.tables() {
		first := t.Smallest.UserKey
		if len(from) > 0 && bytes.Compare(first, append([]byte{rowPrefix}, from...)) < 0 ||
			next != nil && bytes.Compare(first, append([]byte{rowPrefix}, next...)) >= 0 {
			continue
		}
		r.scrubTable(t)
	}
	if r.scrubTrees(budget, next == nil) {
		r.check(checkManifest(r.fsys, r.dir))
	} else if next == nil {
		return beyond
	}
	return next
}

// ScrubFiles implements rowstore.Upkeep. It verifies the files that Scrub does, but reads nothing
// through the block cache, which a background scrub would fill with rows that nobody asks for.
func (b backend) ScrubFiles(size int) (over bool) {
	r, s := b.PebbleRows, &b.scrubbedTables
	s.Lock()
	defer s.Unlock()
	s.earn(size)
	if s.credit < s.awaited { // a large store has too many tables to list them in every call
		return r.scrubTrees(size, false)
	}
	s.awaited = 0
	tables := r.tables()
	slices.SortFunc(tables, func(x, y pebble.SSTableInfo) int { return cmp.Compare(x.BackingSSTNum, y.BackingSSTNum) })
	if len(tables) > 0 {
		s.end = cmp.Or(s.end, uint64(tables[len(tables)-1].BackingSSTNum))
	}
	for _, t := range tables {
		if number := uint64(t.BackingSSTNum); number > s.last && number <= s.end {
			if !s.spend(number, int64(t.Size)) {
				s.awaited = int64(t.Size)
				return r.scrubTrees(size, false)
			}
			r.scrubTable(t)
		}
	}
	if s.credit = 0; !r.scrubTrees(size, true) {
		return false
	}
	s.last, s.end = 0, 0
	r.check(checkManifest(r.fsys, r.dir))
	return true
}

// ScrubPosition implements rowstore.Upkeep.
func (b backend) ScrubPosition() rowstore.ScrubPosition {
	return rowstore.ScrubPosition{Tables: b.scrubbedTables.position(), Trees: b.scrubbedTrees.position()}
}

// ResumeScrub implements rowstore.Upkeep.
func (b backend) ResumeScrub(at rowstore.ScrubPosition) {
	b.scrubbedTables.resume(at.Tables)
	b.scrubbedTrees.resume(at.Trees)
}

// FileBytes implements rowstore.Upkeep.
func (b backend) FileBytes() int64 {
	trees, _ := b.trees.sizes()
	return b.growth.stored.Load() + trees
}

// fileScrub is the position of a scrub among numbered files.
type fileScrub struct {
	sync.Mutex
	last    uint64 // number of the file verified last
	end     uint64 // number of the last file of this pass; 0 until that is known
	credit  int64  // bytes
	awaited int64  // bytes of the table that the credit did not cover
}

func (s *fileScrub) position() rowstore.FilePosition {
	s.Lock()
	defer s.Unlock()
	return rowstore.FilePosition{Last: s.last, End: s.end}
}

func (s *fileScrub) resume(at rowstore.FilePosition) {
	s.Lock()
	defer s.Unlock()
	s.last, s.end = at.Last, at.End
}

func (s *fileScrub) earn(size int) { s.credit += min(int64(size), math.MaxInt64-s.credit) }

// spend moves on to a file, if the credit covers it.
func (s *fileScrub) spend(number uint64, size int64) bool {
	if s.credit < size {
		return false
	}
	s.last, s.credit = number, s.credit-size
	return true
}

func (r *PebbleRows) scrubTable(t pebble.SSTableInfo) {
	path := r.tablePath(t)
	same := func(x pebble.SSTableInfo) bool { return x.BackingSSTNum == t.BackingSSTNum }
	// A compaction may have removed the table in the meantime.
	if err := r.verifyTable(path); err != nil && slices.ContainsFunc(r.tables(), same) {
		r.fail(fmt.Errorf("%s: %w", path, unreadable(err)))
	}
}

// tables lists the table files in use.
func (r *PebbleRows) tables() []pebble.SSTableInfo {
	levels, err := r.db.SSTables()
	r.check(err)
	return slices.Concat(levels...)
}

func (r *PebbleRows) tablePath(t pebble.SSTableInfo) string {
	return r.fsys.PathJoin(r.dir, t.BackingSSTNum.String()+".sst")
}

// openTable opens a table file without Pebble's caches.
func (r *PebbleRows) openTable(path string) (*sstable.Reader, error) {
	file, err := r.fsys.Open(path)
	if err != nil {
		return nil, err
	}
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	table, err := sstable.NewReader(context.Background(), readable, r.options(r.fsys, PebbleOptions{}).MakeReaderOptions())
	if err != nil {
		return nil, errors.Join(err, readable.Close())
	}
	return table, nil
}

// verifyTable verifies the checksums of a table file, bypassing both Pebble's block
// cache and the page cache.
func (r *PebbleRows) verifyTable(path string) error {
	if err := readBackFile(r.fsys, path); err != nil {
		return err
	}
	table, err := r.openTable(path)
	if err != nil {
		return err
	}
	if err = table.ValidateBlockChecksums(); err == nil && table.Attributes.Has(sstable.AttributeValueBlocks) {
		err = readValues(table)
	}
	return errors.Join(err, table.Close())
}

// readValues reads every value of a table. Those that only snapshots can see are in
// blocks of their own, which ValidateBlockChecksums skips.
func readValues(table *sstable.Reader) error {
	it, err := table.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	for row := it.First(); row != nil && err == nil; row = it.Next() {
		_, _, err = row.Value(nil)
	}
	return errors.Join(err, it.Close())
}

// Scrub reads the log as the disk has it and reports the first record that was
// durable and is bad, as a *CorruptError. The running process still knows what
// the log must hold: a Cut writes it anew. It may run beside everything else.
func (l *Log) Scrub() error {
	l.disk.Lock()
	segments, durable := slices.Clone(l.segments), l.Durable()
	l.disk.Unlock()
	for i, s := range segments {
		limit := durable + 1
		if i+1 < len(segments) {
			limit = min(limit, segments[i+1].first)
		}
		if err := l.scrubSegment(s, limit); err != nil && l.needs(s) {
			return err
		}
	}
	for _, name := range l.manifests() {
		if err := readBackFile(l.o.FS, l.o.FS.PathJoin(l.o.Dir, name)); err != nil {
			return err
		}
		if _, err := l.readManifest(name); err != nil {
			return err
		}
	}
	return nil
}

// needs reports whether a segment is still one of the log's.
func (l *Log) needs(s segment) bool {
	l.disk.Lock()
	defer l.disk.Unlock()
	return slices.ContainsFunc(l.segments, func(x segment) bool { return x.number == s.number })
}

func (l *Log) scrubSegment(s segment, limit uint64) error {
	if err := readBackFile(l.o.FS, l.path(segmentName, s.number)); err != nil {
		return err
	}
	buf, err := l.readFile(s)
	if err != nil {
		return err
	}
	return l.walkAll(buf, s, limit, func(header, []byte) error { return nil })
}

// walkAll visits a segment's records below a position, all of which must be there.
func (l *Log) walkAll(buf []byte, s segment, limit uint64, visit func(header, []byte) error) error {
	next, end, err := walk(buf, l.salt, s, limit, visit)
	if err == nil && next < limit {
		err = &CorruptError{next, l.path(segmentName, s.number), int64(end), "a synced record is corrupt or missing"}
	}
	return err
}

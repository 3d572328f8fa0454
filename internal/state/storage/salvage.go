package storage

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Salvage makes a new store in the directory to, with all that is readable of the closed store in
// from. It leaves that store as it is, and the new one appears only when it is complete. The new
// store is marked, so that a host verifies it and fetches what it lacks before it executes anything.
//
// Pebble cannot work around a bad block: every scan and merge that reaches it fails. So Salvage
// reads the tables itself, and adds them to the new store from the oldest to the newest. If a
// block with the newest value of a key is lost, for example, the new store has an earlier value
// or none. Most large files are intact, and are linked instead of copied.
func Salvage(fsys FS, from, to string, o PebbleOptions) error {
	building := to + tempSuffix
	if err := errors.Join(CheckPebbleFormat(fsys, from), fsys.RemoveAll(building)); err != nil {
		return err
	}
	rows, err := OpenPebble(fsys, building, o)
	if err == nil {
		s := salvage{fsys: fsys, from: from, to: rows}
		err = cmp.Or(s.run(), rows.Close())
	}
	if err != nil {
		return errors.Join(fmt.Errorf("storage: salvaging %s: %w", from, err), fsys.RemoveAll(building))
	}
	return cmp.Or(fsys.Rename(building, to), SyncDir(fsys, fsys.PathDir(to)))
}

// salvage is one call of Salvage.
type salvage struct {
	fsys     FS
	from     string
	to       *PebbleRows
	doubtful [256]bool // by the first byte of a row's key; see rowstore.DamageKey
}

// oldTable is a table file of the damaged store.
type oldTable struct {
	name        string
	first, last []byte // bounds of its keys
	ingestible  bool   // all its keys have one sequence number
}

func (s *salvage) run() error {
	tables, ordered, err := s.listTables()
	if err != nil {
		return err
	}
	for _, t := range tables {
		if s.link(t) {
			continue
		}
		if err := s.copyTable(t); err != nil {
			return err
		}
	}
	trees, err := s.addTreeFiles()
	if err != nil {
		return err
	}
	doubts, _ := s.to.Peek([]byte(rowstore.DamageKey)) // of an earlier salvage whose repair is unfinished
	for space, doubtful := range s.doubtful {
		if (doubtful || !ordered) && !slices.Contains(doubts, byte(space)) {
			doubts = append(doubts, byte(space))
		}
	}
	db := s.to.db
	s.to.check(errors.Join(db.Set(treesKey, trees, pebble.NoSync), db.Set(layoutKey, []byte{salvagedLayout}, pebble.NoSync),
		db.Set(s.to.rowKey([]byte(rowstore.DamageKey)), doubts, pebble.NoSync)))
	_, err = s.to.Flush()
	return err
}

// listTables returns the tables from the oldest to the newest. Without an intact manifest, that
// order is only a guess from the numbers of the files.
func (s *salvage) listTables() (tables []oldTable, ordered bool, err error) {
	levels, err := s.readManifest()
	if !errors.Is(err, ErrDamaged) {
		for _, level := range slices.Backward(levels) {
			for _, t := range level {
				tables = append(tables, oldTable{t.BackingSSTNum.String() + ".sst", t.Smallest.UserKey, t.Largest.UserKey, t.SmallestSeqNum == t.LargestSeqNum})
			}
		}
		return tables, true, err
	}
	numbers, err := s.fileNumbers(".sst")
	for _, number := range numbers {
		tables = append(tables, oldTable{name: fmt.Sprintf("%06d.sst", number), first: []byte{ownPrefix}, last: []byte{endPrefix}})
	}
	return tables, false, err
}

func (s *salvage) readManifest() ([][]pebble.SSTableInfo, error) {
	if err := cmp.Or(dropNeedless(s.fsys, s.from), checkManifest(s.fsys, s.from)); err != nil {
		return nil, err
	}
	db, err := pebble.Open(s.from, &pebble.Options{FS: s.fsys, ReadOnly: true, DisableConsistencyCheck: true, DisableTableStats: true,
		Logger: rowsLogger{&PebbleRows{failed: make(chan struct{})}}})
	if err != nil {
		return nil, unreadable(err)
	}
	levels, err := db.SSTables()
	if err != nil { // it fails if a table is missing
		err = unreadable(err)
	}
	return levels, errors.Join(err, db.Close())
}

// fileNumbers lists the damaged store's files with a suffix, in ascending order.
func (s *salvage) fileNumbers(suffix string) (numbers []uint64, err error) {
	names, err := s.fsys.List(s.from)
	for _, name := range names {
		digits, found := strings.CutSuffix(name, suffix)
		if number, err := strconv.ParseUint(digits, 10, 64); found && err == nil {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers, err
}

// spaceOf returns the first byte of the row that has one of Pebble's keys. Other keys give -1 or 256.
func spaceOf(key []byte) int {
	switch {
	case len(key) > 1 && key[0] == rowPrefix:
		return int(key[1])
	case len(key) > 0 && key[0] > rowPrefix:
		return 256
	}
	return -1
}

func (s *salvage) setDoubtful(first, last []byte, doubtful bool) {
	for space := max(spaceOf(first), 0); space <= min(spaceOf(last), 255); space++ {
		s.doubtful[space] = doubtful
	}
}

// link adds an intact table as it is, and reports whether that was possible.
func (s *salvage) link(t oldTable) bool {
	path, linked := s.fsys.PathJoin(s.from, t.name), s.fsys.PathJoin(s.to.dir, ingestPrefix+"linked.sst")
	if !t.ingestible || spaceOf(t.first) != spaceOf(t.last) || s.to.verifyTable(path) != nil || s.fsys.Link(path, linked) != nil {
		return false
	}
	if s.to.db.Ingest(context.Background(), []string{linked}) != nil { // it takes only the sequence number 0
		s.to.check(s.fsys.Remove(linked))
		return false
	}
	s.setDoubtful(t.first, t.last, false)
	return true
}

// copyTable adds the readable part of a table.
func (s *salvage) copyTable(t oldTable) error {
	var content bytes.Buffer
	if _, _, err := copyReadable(&content, s.fsys, s.fsys.PathJoin(s.from, t.name)); err != nil {
		return err
	}
	table := openDamagedTable(content.Bytes(), s.to.options(s.fsys, PebbleOptions{}))
	for _, deleted := range table.deletions {
		s.to.check(s.to.db.DeleteRange(deleted.Start, deleted.End, pebble.NoSync))
	}
	in, last, gap := newIngestion(s.to), bytes.Clone(t.first), false
	for points := range table.blocks {
		gap = gap || points == nil
		for _, p := range points {
			if gap {
				s.setDoubtful(last, p.key, true)
			}
			if in.paths != nil && bytes.Compare(p.key, last) <= 0 { // the block belongs elsewhere
				gap = true
				break
			}
			last, gap = p.key, false
			s.setDoubtful(last, last, false)
			if p.deleted {
				s.to.check(in.Delete(p.key, nil))
			} else {
				s.to.check(in.Set(p.key, p.value, nil))
			}
		}
	}
	if gap {
		s.setDoubtful(last, t.last, true)
	}
	if in.paths != nil {
		s.to.check(in.Commit(nil))
	}
	return s.to.Err()
}

// addTreeFiles adds every tree file, and returns their table. Its checksums cover the files as they
// are now: the repair leaves the damaged nodes unused, and a scrub must not report them again.
func (s *salvage) addTreeFiles() (table []byte, err error) {
	numbers, err := s.fileNumbers(treeSuffix)
	if err != nil {
		return nil, err
	}
	var w wire.Writer
	w.U64(0) // the generation
	for _, number := range numbers {
		to := s.to.trees.path(uint32(number))
		size, crc, err := s.addTreeFile(s.fsys.PathJoin(s.from, s.fsys.PathBase(to)), to)
		if err != nil {
			return nil, err
		}
		w.U32(uint32(number))
		w.U32(uint32(size))
		w.U32(crc)
	}
	return w.B, SyncDir(s.fsys, s.to.dir)
}

func (s *salvage) addTreeFile(from, to string) (size int64, crc uint32, err error) {
	sum := crc32.New(castagnoli)
	size, complete, err := copyReadable(sum, s.fsys, from)
	if err != nil || complete && s.fsys.Link(from, to) == nil {
		return size, sum.Sum32(), err
	}
	file, err := s.fsys.Create(to, vfs.WriteCategoryUnspecified)
	if err != nil {
		return 0, 0, err
	}
	sum.Reset()
	size, _, err = copyReadable(io.MultiWriter(sum, file), s.fsys, from)
	return size, sum.Sum32(), errors.Join(err, file.Sync(), file.Close())
}

// copyReadable copies a file as the disk has it, with zeros for its unreadable blocks, and
// reports whether it had none. A file that is missing counts as empty.
func copyReadable(to io.Writer, fsys FS, path string) (size int64, complete bool, err error) {
	file, err := fsys.Open(path)
	if err != nil {
		if errors.Is(unreadable(err), ErrDamaged) {
			err = nil
		}
		return 0, false, err
	}
	defer func() { _ = file.Close() }() // nothing was written
	info, err := file.Stat()
	if err = cmp.Or(err, readBackFile(fsys, path)); err != nil {
		return 0, false, err
	}
	if buffer, ok := to.(*bytes.Buffer); ok {
		buffer.Grow(int(info.Size()))
	}
	chunk, complete := make([]byte, min(tableWriteSize, info.Size())), true
	for size < info.Size() {
		part := chunk[:min(int64(len(chunk)), info.Size()-size)]
		_, err := file.ReadAt(part, size)
		switch {
		case badSector(err) && len(chunk) > BlockSize:
			chunk = chunk[:BlockSize]
			continue
		case badSector(err):
			clear(part)
			complete = false
		case err != nil:
			return 0, false, err
		}
		if _, err := to.Write(part); err != nil {
			return 0, false, err
		}
		size += int64(len(part))
	}
	return size, complete, nil
}

package engine

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// sized is an Engine with numbered rows in a real store, whose reads of tree files are counted.
type sized struct {
	*replica
	fsys      storage.FS
	store     *storage.PebbleRows
	rows      int
	random    *rand.Rand
	nodeReads atomic.Int64
}

// sizedStep is the least step of cleaning in a sized engine, in bytes.
const sizedStep = 16 << 10

func numberedKey(i int) []byte {
	return binary.BigEndian.AppendUint32([]byte{SpaceRows, 0, 0}, uint32(i))
}

func newSized(t *testing.T, rows int) *sized {
	s := &sized{rows: rows, random: rand.New(rand.NewPCG(1, 1))}
	s.fsys = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".tree") {
			s.nodeReads.Add(1)
		}
		return nil
	}))
	s.open(t)
	t.Cleanup(s.close)
	for i := range rows {
		s.Write(Add, numberedKey(i), nil)
	}
	s.save(0)
	s.finishCleaning()
	return s
}

func (s *sized) open(t *testing.T) {
	s.store = must(openPebble(s.fsys))
	s.replica = must(start(t, nil, Options{Store: s.store, BufferBytes: 32 * sizedStep}))
}

func (s *sized) close() {
	s.stop()
	must(s.store.Flush())
	closeStore(s.t, s.store)
}

// save overwrites random rows, and returns how many nodes their checkpoint reads, and how many bytes it appends.
func (s *sized) save(overwrites int) (reads, written int) {
	s.seq++
	for range overwrites {
		s.Write(Set, numberedKey(s.random.IntN(s.rows)), fmt.Append(nil, s.seq))
	}
	before, v := s.treeBytes(), s.Freeze(s.seq, nil)
	s.nodeReads.Store(0)
	s.Hash(v, true, nil, func(wire.Digest) { written = s.treeBytes() - before; s.SaveUpTo(s.seq) })
	s.work(-1)
	s.Release(v)
	if err := s.Err(); err != nil {
		s.t.Fatal(err)
	}
	return int(s.nodeReads.Load()), written
}

// finishCleaning does what an idle replica does, and returns the most that a step has read and appended.
func (s *sized) finishCleaning() (reads, written int) {
	for s.Cleaning() {
		r, w := s.save(0)
		reads, written = max(reads, r), max(written, w)
	}
	return reads, written
}

func (s *sized) verifyTrees() {
	s.t.Helper()
	for _, root := range s.saved.roots() {
		if err := packed.Verify(s.backend, *root); err != nil {
			s.t.Fatal(err)
		}
	}
}

func TestWorkGrowsOnlyWithTheDepth(t *testing.T) {
	const changes, nodeBytes, fanOut = 10, 4 << 10, 48
	for _, rows := range []int{3000, 30_000, 300_000} {
		s := newSized(t, rows)
		live, depth := s.treeBytes(), int(s.saved.partitions[0].tree.Level)+1
		s.builder.cleaner.due = math.MaxInt64
		for s.treeBytes() < 3*live {
			s.save(rows / 200)
		}
		reads, written := s.save(changes)
		s.close()
		s.nodeReads.Store(0)
		s.open(t)
		opening := int(s.nodeReads.Load())
		first, _ := s.save(0)
		stepReads, stepWritten := s.finishCleaning()
		t.Logf("%d rows, depth %d: a checkpoint reads %d nodes and appends %d bytes, a step of cleaning %d and %d; a start reads %d nodes",
			rows, depth, reads, written, stepReads, stepWritten, opening+first)
		// A step may finish the leaves of one parent. Reading ahead may repeat each read, and add a node's children.
		if reads > 2*changes*depth+1 || written > changes*depth*nodeBytes || max(stepReads, opening+first) > fanOut*(depth+2) ||
			stepWritten > sizedStep+(fanOut+depth)*nodeBytes {
			t.Errorf("that is too much for %d rows", rows)
		}
		if size := s.treeBytes(); size > live*9/4 {
			t.Errorf("cleaning has left %d bytes for %d live ones", size, live)
		}
		s.verifyTrees()
	}
}

// Splits and joins move the bounds of nodes across the place where a pass has stopped.
func TestCleaningBesideEdits(t *testing.T) {
	s := newSized(t, 20_000)
	s.builder.cleaner.minStep = 1
	s.builder.cleaner.backend = boundedBackend{s.backend, int64(s.treeBytes())}
	interrupted := 0
	for range 600 {
		at := s.random.IntN(s.rows)
		if cy := s.builder.cleaner.cycle; cy != nil && cy.pass.Next != nil {
			var next [7]byte
			copy(next[:], cy.pass.Next)
			at, interrupted = int(binary.BigEndian.Uint32(next[3:])), interrupted+1
		}
		op, width := []Op{Set, Set, Delete}[s.random.IntN(3)], 1<<s.random.IntN(10)
		for i := max(at-width, 0); i < at+width; i++ {
			s.Write(op, numberedKey(i), nil)
		}
		s.save(3)
	}
	s.verifyTrees()
	if interrupted < 20 {
		t.Errorf("only %d edits came between two steps of a pass", interrupted)
	}
}

func TestSpaceOfDeletedRowsReturns(t *testing.T) {
	s := newSized(t, 50_000)
	full := s.treeBytes()
	for n, i := range s.random.Perm(s.rows)[100:] {
		s.Write(Delete, numberedKey(i), nil)
		if n%10_000 == 0 {
			s.save(0)
		}
	}
	s.save(0)
	s.finishCleaning()
	if size := s.treeBytes(); size > full/20 {
		t.Errorf("%d of %d bytes remain", size, full)
	}
	s.verifyTrees()
}

func TestDefragmentationWaitsForAllStepsOfCleaning(t *testing.T) {
	s := newSized(t, 50_000)
	live := s.treeBytes()
	for s.treeBytes() < 2*live {
		s.save(200)
	}
	steps := 0
	for d := s.Defragment(wire.Digest{}, 0); d.Step() == DefragNeedsVersion; steps++ {
		s.save(0)
	}
	if size := s.treeBytes(); size > live*3/2 || steps < 3 {
		t.Errorf("after %d steps, %d bytes remain for %d live ones", steps, size, live)
	}
}

func TestLargeStoreKeepsInnerNodesApart(t *testing.T) {
	s := newSized(t, 30_000)
	s.save(100)
	root := s.saved.partitions[0].tree
	for i := 0; i < s.rows; i += 16 {
		if leaf := must(packed.Locate(s.backend, root, 0, numberedKey(i))); leaf.Address.Segment == root.Address.Segment {
			t.Fatalf("segment %d has a leaf and the root", leaf.Address.Segment)
		}
	}
}

// coldBackend counts the nodes and values that are first read outside ReadAhead.
type coldBackend struct {
	rowstore.Backend
	cached map[string]bool
	ahead  bool
	waits  int
}

func (b *coldBackend) ReadsAreSlow() bool { return true }

func (b *coldBackend) ReadAhead(count int, read func(int)) {
	b.ahead = true
	for i := range count {
		read(i)
	}
	b.ahead = false
}

func (b *coldBackend) touch(name []byte) {
	if !b.cached[string(name)] && !b.ahead {
		b.waits++
	}
	b.cached[string(name)] = true
}

func (b *coldBackend) Read(a rowstore.Address, scratch *[]byte) ([]byte, error) {
	b.touch(a.Append(nil))
	return b.Backend.Read(a, scratch)
}

func (b *coldBackend) Peek(key []byte) ([]byte, bool) {
	b.touch(key)
	return b.Backend.Peek(key)
}

func TestSlowDiskIsReadAhead(t *testing.T) {
	s := newSized(t, 30_000)
	disk := &coldBackend{Backend: s.backend, cached: map[string]bool{}}
	s.backend, s.builder = disk, newBuilder(s.saved, disk, 1<<20)
	s.tiersChanged()
	expect := func(what string, most int) {
		t.Helper()
		if disk.waits > most || len(disk.cached) < 100 {
			t.Errorf("%s has waited for %d of %d reads", what, disk.waits, len(disk.cached))
		}
		disk.cached, disk.waits = map[string]bool{}, 0
	}
	hints := make([]Hint, 100)
	for i := range hints {
		h := &hints[i]
		h.Scope, h.Prefix, h.Value = rowStart, numberedKey(100 * i)[1:], true
		h.Then = func(key []byte) []byte { return numberedKey(15_000 + int(binary.BigEndian.Uint32(key[2:])))[1:] }
	}
	s.ReadAhead(hints)
	for i := range hints {
		s.Get(numberedKey(100 * i))
		s.Get(numberedKey(15_000 + 100*i))
	}
	expect("a batch", 0)
	for i := 0; i < s.rows; i += 50 {
		s.Write(Add, append(numberedKey(i), 1), nil)
	}
	s.save(0)
	expect("a checkpoint", 1)
	s.builder.cleaner.force()
	s.save(0)
	expect("cleaning", 0)
}

func TestCachedRowsAreNotReadAhead(t *testing.T) {
	s := newSized(t, 30_000)
	disk := &coldBackend{Backend: s.backend, cached: map[string]bool{}}
	s.backend = disk
	s.tiersChanged()
	rows := []int{1000, 2000, 3000, 4000}
	const far = 15_000 // each row leads to the one so much further on
	var hints []Hint
	for _, i := range rows {
		h := Hint{Scope: rowStart}
		h.Prefix, h.Value = numberedKey(i)[1:], true
		h.Then = func(key []byte) []byte { return numberedKey(far + int(binary.BigEndian.Uint32(key[2:])))[1:] }
		hints = append(hints, h)
		s.Get(numberedKey(i))
	}
	disk.cached, disk.waits = map[string]bool{}, 0
	s.ReadAhead(hints)
	for _, i := range rows {
		if disk.cached[string(numberedKey(i))] {
			t.Errorf("row %d was read ahead although it is cached", i)
		}
		s.Get(numberedKey(far + i))
	}
	if disk.waits > 0 {
		t.Errorf("the rows that the cached ones lead to have waited for %d reads", disk.waits)
	}
	clear(disk.cached)
	s.ReadAhead(hints)
	if len(disk.cached) > 0 {
		t.Errorf("%d reads were made although every row is cached", len(disk.cached))
	}
	for i := range hints {
		hints[i].Value, hints[i].Then = false, nil
	}
	s.ReadAhead(hints)
	if len(disk.cached) < len(rows) {
		t.Errorf("only %d reads were made for %d deletes, which need their leaves", len(disk.cached), len(rows))
	}
}

// A transfer may bring trees with nodes that the cycle has counted as garbage, or that its pass has left behind.
func TestReplacedTreesAreCountedAgain(t *testing.T) {
	s := newSized(t, 30_000)
	first, c := s.saved, &s.builder.cleaner
	c.due, c.minStep = math.MaxInt64, 1
	s.save(s.rows)
	c.restart()
	s.save(0)
	if c.cycle == nil || c.cycle.victims != nil {
		t.Fatal("the cleaner is not counting")
	}
	s.builder.replace(first)
	s.finishCleaning()
	s.verifyTrees()
}

// The target of a move appends rows to a tree that others follow.
func TestAppendedRowsReadOneLeaf(t *testing.T) {
	s := newSized(t, 3000)
	s.Write(Add, []byte{SpaceRows, 0xff, 0}, nil)
	s.save(0)
	s.nodeReads.Store(0)
	for i := range 1000 {
		s.Write(Set, numberedKey(s.rows+i), nil)
	}
	if reads := s.nodeReads.Load(); reads > 3 {
		t.Errorf("they have read %d nodes, which is more than one path", reads)
	}
}

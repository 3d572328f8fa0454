package engine

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// crashAtEveryStep cuts the power before each change that work makes to a copy of disk,
// and calls check on what every kind of loss leaves. work returns nil if it got through.
func crashAtEveryStep(t *testing.T, disk *storage.CrashFS, work func(*storage.PebbleRows) error, check func(*storage.PebbleRows)) {
	for step := 1; step < 2000; step++ {
		fsys := disk.Lose(storage.LossNone)
		store := must(openPebble(fsys))
		fsys.CutPower(step)
		failed := work(store)
		if err := store.Close(); failed != nil && !errors.Is(errors.Join(failed, err), storage.ErrPowerCut) {
			t.Fatalf("step %d: %v", step, failed)
		}
		for loss := storage.LossNone; loss <= storage.LossTorn; loss++ {
			store, err := openPebble(fsys.Lose(loss))
			if err != nil {
				t.Fatalf("D4: step %d, loss %d: %v", step, loss, err)
			}
			check(store)
			closeStore(t, store)
		}
		if failed == nil {
			t.Logf("%d steps", step)
			return
		}
	}
	t.Fatal("the work never finished")
}

func TestPowerLossAtEveryStep(t *testing.T) {
	testenv.FullTier(t)
	t.Run("memtable", func(t *testing.T) { losePower(t, 1<<20) })
	t.Run("ingestion", func(t *testing.T) { losePower(t, 16<<10) }) // of the larger checkpoints
}

func losePower(t *testing.T, memTableBytes int64) {
	slots, flushed := history(2, 20, 160), uint64(0)
	crashAtEveryStep(t, newDisk(1), func(store *storage.PebbleRows) error {
		rowstore.UpkeepOf(store).LimitMemTable(memTableBytes)
		r := must(start(t, slots, Options{Store: store, BufferBytes: 4000}))
		defer r.stop()
		for flushed = 0; r.seq < 20; flushed = store.Applied() {
			r.advance(int(r.seq) + 5)
			if _, err := store.Flush(); err != nil {
				return err
			}
		}
		if r.backend.Segments()[0].Number == 1 {
			t.Error("no segment was cleaned")
		}
		return nil
	}, func(store *storage.PebbleRows) {
		r := must(start(t, slots, Options{Store: store}))
		if r.whole(); r.seq < flushed {
			t.Fatalf("the state is at slot %d, and %d was flushed", r.seq, flushed)
		}
		r.stop()
	})
}

// everyCommit shows the state after each commit, any of which a store may make durable.
type everyCommit struct {
	*storage.MemRows
	check func(*storage.MemRows)
}

func (s everyCommit) Commit(applied uint64) {
	s.MemRows.Commit(applied)
	// Writing to the copy leaves the original alone: it shares no mutable chunk.
	s.check(s.Crash(func(n int) int { return n - 1 }))
}

func TestCrashAfterEveryCommit(t *testing.T) {
	slots := history(3, 16, 160)
	store := everyCommit{storage.NewMemRows(), func(left *storage.MemRows) {
		if must(start(t, slots, Options{Store: left})).whole(); spaceSize(left, spaceSpill, 0) > 0 {
			t.Fatal("spilled values were left behind")
		}
	}}
	must(start(t, slots, Options{Store: store, BufferBytes: 1})).advance(16)
}

func treeFiles(fsys storage.FS) (paths []string, size int64) {
	for _, name := range must(fsys.List("rows")) {
		if strings.HasSuffix(name, ".tree") {
			paths, size = append(paths, "rows/"+name), size+must(fsys.Stat("rows/"+name)).Size()
		}
	}
	return paths, size
}

// A flipped bit in a tree file never changes an answer, and the scrub always finds it.
func TestTreeFileBitFlips(t *testing.T) {
	testenv.FullTier(t)
	slots, disk, random := history(4, 14, 400), newDisk(1), rand.New(rand.NewPCG(1, 1))
	store := must(openPebble(disk))
	r := must(start(t, slots, Options{Store: store, BufferBytes: 1 << 18}))
	r.advance(10)
	r.stop()
	must(store.Flush())
	store.Scrub(nil, 1<<30)
	closeStore(t, store)
	paths, _ := treeFiles(disk)
	byReads := 0
	for range 200 {
		fsys := disk.Lose(storage.LossNone)
		file := must(fsys.OpenReadWrite(paths[random.IntN(len(paths))], ""))
		b, at := []byte{0}, random.Int64N(must(file.Stat()).Size())
		must(file.ReadAt(b, at))
		must(file.WriteAt([]byte{b[0] ^ 1<<random.IntN(8)}, at))
		store := must(openPebble(fsys))
		r := must(start(t, slots, Options{Store: store}))
		if r.compare(rowStart, rowEnd); r.Err() != nil {
			byReads++
		}
		r.stop()
		for from := []byte{}; from != nil; {
			from = store.Scrub(from, 4000)
		}
		if err := store.Close(); !errors.Is(err, storage.ErrDamaged) {
			t.Fatalf("byte %d: %v", at, err)
		}
	}
	if byReads == 0 || byReads == 200 {
		t.Errorf("reads found %d of 200 flips; both they and the scrub should find some", byReads)
	}
	must(disk.Create(paths[0], ""))
	_, truncated := openPebble(disk)
	removed := disk.Remove(paths[0])
	if _, missing := openPebble(disk); removed != nil || !errors.Is(truncated, storage.ErrDamaged) || !errors.Is(missing, storage.ErrDamaged) {
		t.Errorf("truncated: %v; missing: %v", truncated, missing)
	}
}

// Scattered overwrites leave a few live nodes in every segment, which cleaning has to move.
func TestTreeFilesLevelOff(t *testing.T) {
	testenv.FullTier(t)
	disk, random := newDisk(1), rand.New(rand.NewPCG(1, 1))
	store := must(openPebble(disk))
	e := must(Open(Options{Store: store, BufferBytes: 1 << 20, Run: func(work, done func()) { work(); done() }}))
	for i := range 15_000 {
		e.Write(Set, testKey(i), nil)
	}
	var live int64
	for seq := range uint64(400) {
		for range 10 {
			e.Write(Set, testKey(random.IntN(15_000)), fmt.Append(nil, seq))
		}
		v := e.Freeze(seq+1, nil)
		e.Hash(v, true, nil, func(wire.Digest) { e.SaveUpTo(seq + 1) })
		if e.Release(v); seq%20 > 0 {
			continue
		}
		must(store.Flush())
		_, size := treeFiles(disk)
		if live = cmp.Or(live, size); size > 3*live {
			t.Fatalf("checkpoint %d: %d bytes of files for %d live ones", seq, size, live)
		}
	}
	if err := e.Verify(); err != nil {
		t.Error(err)
	}
	closeStore(t, store)
}

// Whatever a crash leaves of the parked buffers leads to the state of some slot, and all of
// them lead to the last.
func TestParkedBuffers(t *testing.T) {
	slots, reached := history(3, 16, 160), uint64(0)
	r := must(start(t, slots, Options{BufferBytes: 1, Store: everyCommit{storage.NewMemRows(), func(left *storage.MemRows) {
		r := must(start(t, slots, Options{Store: left}))
		for record, boundary := r.Unpark(r.seq); record != nil; record, boundary = r.Unpark(r.seq) {
			r.seq = must(strconv.ParseUint(string(record), 10, 64))
			r.checkpoint(boundary)
		}
		r.whole()
		reached = r.seq
	}}}))
	for r.advance(4); r.seq < 14; {
		r.execute()
	}
	if r.Park(14, slots[14].head.Record); reached != 14 {
		t.Errorf("the parked buffers lead to slot %d", reached)
	}
	if r.DropParked(); reached != 4 {
		t.Errorf("after they were dropped, they lead to slot %d", reached)
	}
}

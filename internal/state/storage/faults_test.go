package storage

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// scrubAll makes one pass over the rows, in many steps.
func scrubAll(r *PebbleRows) error {
	for from := []byte{}; from != nil; {
		from = r.Scrub(from, 4<<10)
	}
	return r.Err()
}

// writeRows writes 200 rows that do not compress.
func writeRows(r *PebbleRows, step uint64) {
	for i := range 200 {
		r.Set(fmt.Appendf(nil, "%03d", i), []byte(rand.Text()+rand.Text()+rand.Text()))
	}
	r.Commit(step)
}

// edit returns a function that changes a file's content in place.
func edit(change func([]byte)) func(path string) error {
	return func(path string) error {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		change(b)
		return os.WriteFile(path, b, 0o600)
	}
}

func TestScrubBypassesCaches(t *testing.T) {
	t.Run("rows", func(t *testing.T) { scrubDamage(t, scrubAll) })
	t.Run("files", func(t *testing.T) {
		scrubDamage(t, func(r *PebbleRows) error {
			for over := false; !over; {
				over = rowstore.UpkeepOf(r).ScrubFiles(4 << 10)
			}
			return r.Err()
		})
	})
}

func scrubDamage(t *testing.T, scrub func(*PebbleRows) error) {
	for _, c := range []struct {
		name, files string
		damage      func(path string) error
	}{
		{"first half zeroed", "*.sst", edit(func(b []byte) { clear(b[:len(b)/2]) })},
		{"second half zeroed", "*.sst", edit(func(b []byte) { clear(b[len(b)/2:]) })},
		{"one bit", "*.sst", edit(func(b []byte) { b[100] ^= 1 })},
		{"a value that only a snapshot sees", "*.sst", edit(func(b []byte) { b[len(b)*3/4] ^= 1 })},
		{"truncated", "*.sst", func(path string) error { return os.Truncate(path, 1000) }},
		{"removed", "*.sst", os.Remove},
		{"manifest", "MANIFEST-*", edit(func(b []byte) { b[12] ^= 1 })},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			r, err := OpenPebble(Disk(), dir, PebbleOptions{MemTableBytes: 1 << 20})
			must(t, err)
			writeRows(r, 1)
			snapshot := r.Snapshot()
			writeRows(r, 2)
			_, err = r.Flush()
			must(t, errors.Join(err, scrubAll(r))) // which fills the caches
			files, err := filepath.Glob(filepath.Join(dir, c.files))
			must(t, err)
			for _, path := range files {
				must(t, c.damage(path))
			}
			if err := scrub(r); !errors.Is(err, ErrDamaged) {
				t.Errorf("one pass found: %v", err)
			}
			must(t, snapshot.Close())
			if err := r.Close(); !errors.Is(err, ErrDamaged) {
				t.Errorf("Close: %v", err)
			}
		})
	}
}

func TestScrubFilesIsPacedAndCachesNothing(t *testing.T) {
	r, err := OpenPebble(Disk(), t.TempDir(), PebbleOptions{})
	must(t, err)
	batch := r.Backend(r, 1).(backend).NewSortedBatch(4 << 20)
	setRandom(batch, "a", 4<<10)
	batch.Commit()
	for range 2 {
		calls := 1
		for !rowstore.UpkeepOf(r).ScrubFiles(1 << 20) {
			calls++
		}
		if cached := r.db.Metrics().BlockCache.Size; calls != 5 || cached > 256<<10 {
			t.Errorf("a pass over 4 MiB took %d calls and cached %d bytes", calls, cached)
		}
	}
	must(t, r.Close())
}

func TestScrubDuringCompactions(t *testing.T) {
	r, err := OpenPebble(Disk(), t.TempDir(), small)
	must(t, err)
	var done atomic.Bool
	var scrubber sync.WaitGroup
	scrubber.Go(func() {
		for !done.Load() && scrubAll(r) == nil {
			runtime.Gosched()
		}
	})
	for step := range uint64(20) {
		writeRows(r, step+1)
		err = errors.Join(err, r.db.Compact(t.Context(), []byte{ownPrefix}, []byte{endPrefix}, false))
	}
	done.Store(true)
	scrubber.Wait()
	must(t, errors.Join(err, r.Close()))
}

func TestScrubChecksLogManifest(t *testing.T) {
	o := LogOptions{Dir: t.TempDir(), SegmentBytes: 1 << 20}
	l, _ := mustOpen(t, o, true)
	must(t, edit(func(b []byte) { b[7] ^= 2 })(filepath.Join(o.Dir, manifestName))) // the version
	if err := l.Scrub(); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a flipped bit: %v", err)
	}
	must(t, errors.Join(l.Cut(nil), l.Scrub(), l.Close(true)))
}

func TestNewerLogIsNotCorrupt(t *testing.T) {
	o := LogOptions{Dir: t.TempDir(), SegmentBytes: 1 << 20}
	l, _ := mustOpen(t, o, true)
	must(t, l.Close(true))
	must(t, edit(func(b []byte) {
		b[7]++
		binary.BigEndian.PutUint32(b[len(b)-4:], crc32.Checksum(b[:len(b)-4], castagnoli))
	})(filepath.Join(o.Dir, manifestName)))
	if _, _, err := openLog(o, false); !errors.Is(err, ErrFormat) || errors.Is(err, ErrCorrupt) {
		t.Fatal(err)
	}
}

// noFallocate is the real disk, except that preallocation does nothing and returns err.
type noFallocate struct {
	FS
	err error
}

type noFallocateFile struct {
	vfs.File
	err error
}

func (d noFallocate) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(name, c)
	return noFallocateFile{f, d.err}, err
}

func (f noFallocateFile) Preallocate(int64, int64) error { return f.err }

func TestReserveIsReal(t *testing.T) {
	for _, c := range []struct {
		name   string
		fsys   FS
		length int64 // of the reserve file that is there, without any blocks
	}{
		{"fallocate fails", noFallocate{Disk(), syscall.EOPNOTSUPP}, 0},
		{"fallocate does nothing", noFallocate{Disk(), nil}, 0},
		{"copied with cp -a", Disk(), 0},
		{"copied as a sparse file", Disk(), reserveBytes},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "reserve")
			must(t, errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, c.length)))
			r, err := NewRoom(&smallDisk{c.fsys, 1 << 30, 1 << 30}, dir)
			must(t, err)
			_, err = r.Look()
			must(t, err)
			info, err := os.Stat(path)
			must(t, err)
			if got := allocated(info); got < reserveBytes {
				t.Errorf("the reserve occupies %d bytes", got)
			}
		})
	}
}

func TestDiskWithoutSizeIsNotFull(t *testing.T) {
	r, err := NewRoom(&smallDisk{FS: Disk()}, t.TempDir())
	must(t, err)
	if full, err := r.Look(); full || err != nil {
		t.Errorf("full %v, %v", full, err)
	}
}

// The first flush after a start moves Pebble's marker to a new manifest. Whichever of the
// directory's changes survive a power loss, the store keeps what was durable before.
func TestTornMarkerMoveLosesNothing(t *testing.T) {
	disk := NewCrashFS(seeded(1))
	r := mustOpenRows(t, disk)
	r.Commit(1)
	_, err := r.Flush()
	must(t, errors.Join(err, r.Close()))
	for step, done := 1, false; !done; step++ {
		fsys := disk.Lose(LossNone)
		fsys.CutPower(step)
		if r, err := OpenPebble(fsys, rowsDir, small); err == nil {
			r.Commit(2)
			_, err = r.Flush()
			done = errors.Join(err, r.Close()) == nil
		}
		for range 12 {
			r := mustOpenRows(t, fsys.Lose(LossTorn))
			if r.Applied() == 0 {
				t.Fatalf("D4: step %d: the store is empty", step)
			}
			must(t, r.Close())
		}
	}
}

// A replica that took a failed read for a missing row would answer wrongly, and diverge.
func TestUnreadableRowIsAnErrorAndNotAbsent(t *testing.T) {
	fsys := NewCrashFS(seeded(1))
	r, err := OpenPebble(fsys, rowsDir, PebbleOptions{})
	must(t, err)
	writeRows(r, 1)
	_, err = r.Flush()
	must(t, errors.Join(err, r.Close()))

	var broken atomic.Bool
	r, err = OpenPebble(errorfs.Wrap(fsys, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && filepath.Ext(op.Path) == ".sst" {
			return errorfs.ErrInjected
		}
		return nil
	})), rowsDir, PebbleOptions{})
	must(t, err)
	broken.Store(true)
	if _, ok := r.Get([]byte("100")); ok || !errors.Is(r.Err(), errorfs.ErrInjected) {
		t.Errorf("the row is found: %t, with the error %v", ok, r.Err())
	}
	if err := r.Close(); !errors.Is(err, errorfs.ErrInjected) {
		t.Errorf("Close: %v", err)
	}
}

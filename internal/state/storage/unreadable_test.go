package storage

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// badSectors is a disk on which some blocks of one file cannot be read until they are written.
type badSectors struct {
	*CrashFS
	file    *crashNode
	offsets []int64
	failed  atomic.Int64 // reads; Pebble also reads in the background
}

func withBadSectors(t *testing.T, fsys *CrashFS, name string, offsets ...int64) *badSectors {
	return &badSectors{CrashFS: fsys, file: fsys.file(t, name), offsets: offsets}
}

func (d *badSectors) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return d.wrap(d.CrashFS.Open(name, o...))
}

func (d *badSectors) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	return d.wrap(d.CrashFS.OpenReadWrite(name, c, o...))
}

func (d *badSectors) wrap(f vfs.File, err error) (vfs.File, error) {
	if err == nil && f.(*crashFile).node == d.file {
		f = badSectorFile{f, d}
	}
	return f, err
}

type badSectorFile struct {
	vfs.File
	disk *badSectors
}

func coveredBy(p []byte, start int64) func(int64) bool {
	return func(at int64) bool { return start <= at && at < start+int64(len(p)) }
}

func (f badSectorFile) ReadAt(p []byte, at int64) (int, error) {
	if slices.ContainsFunc(f.disk.offsets, coveredBy(p, at)) {
		f.disk.failed.Add(1)
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, at)
}

func (f badSectorFile) WriteAt(p []byte, at int64) (int, error) {
	f.disk.offsets = slices.DeleteFunc(f.disk.offsets, coveredBy(p, at))
	return f.File.WriteAt(p, at)
}

// One unreadable block is repaired. Two never shorten the log, even in its last sync, and never mean amnesia.
func TestRepairOfUnreadableBlocks(t *testing.T) {
	fsys, l, want := stripedLog(t)
	for _, record := range []string{strings.Repeat("\x00", 2*BlockSize), noise(30_000), "the last vote"} {
		want = append(want, appendTo(l, record, "a vote")...)
		mustSync(t, l)
	}
	refused := 0
	for _, s := range l.segments {
		for a := int64(0); a < s.used; a += BlockSize {
			for b := a; b < s.used; b += BlockSize {
				disk := withBadSectors(t, fsys.Crash(), l.path(segmentName, s.number), a, b)
				opened, got, err := openLog(repairable(disk), false)
				if a != b && errors.Is(err, syscall.EIO) && !errors.Is(err, ErrCorrupt) {
					refused++
					opened, got, err = openLog(repairable(disk.CrashFS), false) // the disk has recovered
				}
				must(t, err)
				same(t, got, want)
				if s.boot == l.boot && a == b && (len(disk.offsets) > 0 || len(opened.Repairs()) != 1) {
					t.Errorf("segment %d: blocks %v are still unreadable after the repairs %v", s.number, disk.offsets, opened.Repairs())
				}
			}
		}
	}
	if refused < 20 {
		t.Errorf("only %d logs were beyond repair", refused)
	}
}

// logWithTail returns a log whose last sync has one record and begins at an offset. The file goes
// on with twenty blocks of older syncs, as a recycled one does.
func logWithTail(t *testing.T, record string) (fsys *CrashFS, name string, start, end int64, want []kept) {
	fsys = NewCrashFS(seeded(1))
	o := repairable(fsys)
	o.SegmentBytes = 32 * BlockSize
	l, _ := mustOpen(t, o, true)
	name, start, want = l.path(segmentName, l.number), l.Size(), appendTo(l, record)
	mustSync(t, l)
	file := fsys.file(t, name)
	file.set(slices.Concat(file.disk[:l.Size()], slices.Repeat(file.disk[:start], 4)))
	return fsys, name, start, l.Size(), want
}

func TestRepairOfAnUnreadableTail(t *testing.T) {
	fsys, name, _, end, want := logWithTail(t, "the last vote")
	for at := end + tailGuardBytes; at < end+9*BlockSize; at += BlockSize {
		disk := withBadSectors(t, fsys.Crash(), name, at, at+pageBytes)
		l, got := mustOpen(t, repairable(disk), false)
		same(t, got, want)
		if len(disk.offsets) > 0 || !slices.Equal(l.Repairs(), []Repair{{name, at, partUnused}, {name, at + pageBytes, partUnused}}) {
			t.Errorf("blocks %v are still unreadable after the repairs %v", disk.offsets, l.Repairs())
		}
	}
}

// The sync's first block reads as zeros, and a later one not at all. Its seal may span two blocks.
func TestRepairTakesNoSyncForAnUnusedTail(t *testing.T) {
	for blocks := range 5 {
		for _, size := range []int{10, fullBlock + 1, fullBlock + headerSize} {
			fsys, name, start, end, _ := logWithTail(t, strings.Repeat("\x00", blocks*BlockSize+size))
			fsys.damage(t, name, func(b []byte) { clear(b[start:][:BlockSize]) })
			for at := start + BlockSize; at < end; at += BlockSize {
				_, got, err := openLog(repairable(withBadSectors(t, fsys.Crash(), name, at)), false)
				if !errors.Is(err, syscall.EIO) && (err != nil || len(got) != 1) {
					t.Errorf("%d blocks and %d bytes, unreadable at %d: %d records, %v", blocks, size, at, len(got), err)
				}
			}
		}
	}
}

func TestRepairTakesNoConfirmedSyncForAnUnusedTail(t *testing.T) {
	fsys, name, ends, _ := logOfSmallSyncs(t, true)
	fsys.damage(t, name, func(b []byte) { clear(b[ends[3]:]) })
	if _, _, err := openLog(repairable(withBadSectors(t, fsys, name, ends[3])), false); !errors.Is(err, syscall.EIO) {
		t.Errorf("the log opens with %v", err)
	}
}

// Where the manifest promises a sync, a read error must not turn into corruption, which means amnesia.
func TestRepairTakesNoPromisedSyncForAnUnusedTail(t *testing.T) {
	for _, last := range []bool{false, true} {
		fsys := NewCrashFS(seeded(1))
		o := repairable(fsys)
		o.SegmentBytes = 32 * BlockSize
		l, _ := mustOpen(t, o, true)
		first, lostFrom := l.number, l.Size()
		appendTo(l, noise(4*BlockSize))
		if mustSync(t, l); last {
			lostFrom = 0
		}
		for !last && l.number == first {
			appendTo(l, noise(4*BlockSize))
			mustSync(t, l)
		}
		name := l.path(segmentName, first)
		fsys.damage(t, name, func(b []byte) { clear(b[lostFrom:]) })
		_, _, err := openLog(repairable(withBadSectors(t, fsys.Crash(), name, lostFrom+tailGuardBytes)), false)
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("last segment %t: got %v", last, err)
		}
	}
}

func TestRepairOfAnUnreadableBlockNeedsParity(t *testing.T) {
	fsys := NewCrashFS(seeded(1))
	l, _ := mustOpen(t, options(fsys), true)
	appendTo(l, "the last vote")
	mustSync(t, l)
	if _, _, err := openLog(repairable(withBadSectors(t, fsys, l.path(segmentName, l.number), BlockSize)), false); !errors.Is(err, syscall.EIO) {
		t.Errorf("the log opens with %v", err)
	}
}

func TestRepairInARunningLogGivesUpOnADeadDisk(t *testing.T) {
	disk := &badSectors{CrashFS: NewCrashFS(seeded(1))}
	l, _ := mustOpen(t, repairable(disk), true)
	want := appendTo(l, noise(2*maxUnreadable*BlockSize))
	mustSync(t, l)
	disk.file, disk.offsets = disk.CrashFS.file(t, l.path(segmentName, l.number)), []int64{0}
	var got string
	replay := func(record []byte) error { got = string(record); return nil }
	must(t, l.Replay(replay))
	if err := l.Scrub(); got != want[0].record || !errors.Is(err, syscall.EIO) {
		t.Errorf("%d bytes were replayed, and the scrub reports %v", len(got), err)
	}
	for block := range int64(2 * maxUnreadable) {
		disk.offsets = append(disk.offsets, block*BlockSize)
	}
	disk.failed.Store(0)
	if err := l.Replay(replay); !errors.Is(err, syscall.EIO) || disk.failed.Load() > maxUnreadable+2 {
		t.Errorf("%v after %d failed reads", err, disk.failed.Load())
	}
}

func TestRepairOfAnUnreadableManifest(t *testing.T) {
	fsys, l, want := stripedLog(t)
	for i, name := range l.manifests() {
		opened, got := mustOpen(t, repairable(withBadSectors(t, fsys.Crash(), logDir+"/"+name, 0)), false)
		same(t, got, want)
		must(t, opened.Scrub())
		disk := withBadSectors(t, fsys.Crash(), logDir+"/"+name, 0)
		disk.damage(t, logDir+"/"+l.manifests()[1-i], zero)
		if _, _, err := openLog(repairable(disk), false); !errors.Is(err, syscall.EIO) || errors.Is(err, ErrCorrupt) {
			t.Errorf("with %s unreadable and the other copy corrupt: %v", name, err)
		}
	}
}

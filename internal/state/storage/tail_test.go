package storage

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestRepairNoticesASyncWithoutHeaders(t *testing.T) {
	for _, before := range []int{10, 9000, 30_000} {
		for _, size := range []int{10, fullBlock - headerSize, fullBlock - 1, fullBlock} {
			fsys := NewCrashFS(seeded(1))
			o := repairable(fsys)
			o.SegmentBytes = 32 * BlockSize
			l, _ := mustOpen(t, o, true)
			want := appendTo(l, noise(before))
			mustSync(t, l)
			name, start := l.path(segmentName, l.number), l.Size()
			want = append(want, appendTo(l, noise(size))...)
			mustSync(t, l)
			fsys.damage(t, name, func(b []byte) { clear(b[start:][:min(size+sector, BlockSize)]) })
			if _, _, err := openLog(repairable(withBadSectors(t, fsys, name, l.Size()-BlockSize)), false); !errors.Is(err, syscall.EIO) {
				t.Errorf("with %d bytes after %d, the log opens with %v", size, before, err)
				continue
			}
			_, got := mustOpen(t, repairable(fsys), false) // the disk has recovered
			same(t, got, want)
		}
	}
}

func TestRepairStopsAtASyncWithMoreThanAPageUnreadable(t *testing.T) {
	for size, readable := range map[int]int64{10: 0, 30_000: tailGuardBytes} {
		fsys, name, start, end, _ := logWithTail(t, noise(size))
		disk := withBadSectors(t, fsys, name)
		for at := start + readable; at < end; at += BlockSize {
			disk.offsets = append(disk.offsets, at)
		}
		if _, _, err := openLog(repairable(disk), false); !errors.Is(err, syscall.EIO) {
			t.Errorf("with a record of %d bytes, the log opens with %v", size, err)
		}
	}
}

// The old stripes of a recycled file have zeros and columns too, at any distance from the log's end.
func TestRepairOfAPageAmongOldStripes(t *testing.T) {
	for _, size := range []int{10, BlockSize + 100, 2*BlockSize - headerSize} {
		fsys, name, start, end, want := logWithTail(t, strings.Repeat("\x00", size))
		written := fsys.file(t, name).disk
		for from := start; from < end; from += BlockSize {
			for at := end; at <= end+tailGuardBytes; at += BlockSize {
				recycled := fsys.Crash()
				recycled.file(t, name).set(slices.Concat(written[:end], written[from:]))
				_, got := mustOpen(t, repairable(withBadSectors(t, recycled, name, blocksOfPage(at)...)), false)
				same(t, got, want)
			}
		}
	}
}

func TestRepairOfAPageBesideAWriteThatWasCutShort(t *testing.T) {
	for _, size := range []int{10, fullBlock, 20_000} {
		fsys, name, start, end, want := logWithTail(t, noise(size))
		for cut := start; cut < end; cut += BlockSize {
			for at := start; at <= end; at += BlockSize {
				torn := fsys.Crash()
				torn.damage(t, name, func(b []byte) { clear(b[cut:]) })
				for _, bad := range [][]int64{{at}, blocksOfPage(at)} {
					_, got := mustOpen(t, repairable(withBadSectors(t, torn.Crash(), name, bad...)), false)
					same(t, got, want[:len(got)])
				}
			}
		}
	}
}

// The sync's first block reads as zeros, and the page with its copy not at all. A client chooses the size and the
// content of its records, so the search for the sync's footer must pass over whatever ends a block like one.
func TestRepairFindsASyncBehindFalseFooters(t *testing.T) {
	forged := string(appendRecord(nil, 1, header{kind: kindBoot, position: 1 << 40, boot: 1}, make([]byte, footerBytes-headerSize)))
	filler := noise(2*BlockSize - headerSize - footerBytes)
	for what, records := range map[string][]string{
		"a record of a footer's size": {filler, noise(footerBytes - headerSize), "the last vote"},
		"a footer within a record":    {filler + forged, "the last vote"},
	} {
		fsys := NewCrashFS(seeded(1))
		o := repairable(fsys)
		o.SegmentBytes = 32 * BlockSize
		l, _ := mustOpen(t, o, true)
		name, start, want := l.path(segmentName, l.number), l.Size(), appendTo(l, records...)
		mustSync(t, l)
		fsys.damage(t, name, func(b []byte) { clear(b[start:][:BlockSize]) })
		for at := start + BlockSize; at+pageBytes <= l.Size(); at += BlockSize {
			if _, _, err := openLog(repairable(withBadSectors(t, fsys.Crash(), name, blocksOfPage(at)...)), false); !errors.Is(err, syscall.EIO) {
				t.Errorf("with %s, and the page at block %d unreadable, the log opens with %v", what, (at-start)/BlockSize, err)
			}
		}
		_, got := mustOpen(t, repairable(fsys), false) // the disk has recovered
		same(t, got, want)
	}
}

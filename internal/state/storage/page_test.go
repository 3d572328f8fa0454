package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

func blocksOfPage(at int64) []int64 {
	return []int64{at, at + BlockSize, at + 2*BlockSize, at + 3*BlockSize}
}

// A page that is zeroed, garbled or unreadable loses nothing, even in an unconfirmed last sync (L6).
func TestRepairOfEveryPage(t *testing.T) {
	fsys, l, want := stripedLog(t)
	for _, size := range []int{pageBytes - 100, 40_000, 30} {
		want = append(want, appendTo(l, noise(size))...)
		mustSync(t, l)
	}
	for _, s := range l.segments {
		name := l.path(segmentName, s.number)
		fsys.file(t, name).set(append(fsys.file(t, name).disk, make([]byte, 2*pageBytes)...))
		for at := int64(0); at <= s.used+pageBytes; at += BlockSize {
			zeroed, garbled := fsys.Crash(), fsys.Crash()
			zeroed.damage(t, name, func(b []byte) { clear(b[at:][:pageBytes]) })
			garbled.damage(t, name, func(b []byte) { copy(b[at:], noise(pageBytes)) })
			for _, disk := range []FS{zeroed, garbled, withBadSectors(t, fsys.Crash(), name, blocksOfPage(at)...)} {
				opened, got := mustOpen(t, repairable(disk), false)
				same(t, got, want)
				must(t, opened.Scrub())
			}
		}
	}
}

// The seal, the parity record's header and the footer may lie anywhere relative to a block's end.
func TestRepairOfAPageAtEveryAlignment(t *testing.T) {
	for _, blocks := range []int{1, 4, 5} {
		for size := blocks*BlockSize - 200; size < blocks*BlockSize-30; size++ {
			l := &Log{o: repairable(NewCrashFS(seeded(1))), boot: 1, next: 1, code: newParityCode(0)}
			written := stripeOf(l, []byte(noise(size)))
			for at := 0; at < len(written); at += BlockSize {
				buf := slices.Clone(written)
				clear(buf[at:min(at+pageBytes, len(buf))])
				l.mend(buf, segment{first: 1, boot: 1}, math.MaxUint64)
				if !bytes.Equal(buf, written) {
					t.Fatalf("a record of %d bytes does not survive a bad page at %d", size, at)
				}
			}
		}
	}
}

// A power loss tears a sync and leaves a page unreadable, which may also hold the sync before.
func TestRepairOfAPageThatAPowerLossHasRuined(t *testing.T) {
	fsys, name, ends, want := logOfSmallSyncs(t, false)
	torn := ends[len(ends)-2]
	fsys.damage(t, name, func(b []byte) { clear(b[torn+sector:]) })
	for at := torn - pageBytes; at <= torn+pageBytes; at += BlockSize {
		_, got := mustOpen(t, repairable(withBadSectors(t, fsys.Crash(), name, blocksOfPage(at)...)), false)
		same(t, got, want[:len(want)-1])
	}
}

// logOfSmallSyncs returns a log of one segment, whose i-th record was synced between ends[i] and ends[i+1].
func logOfSmallSyncs(t *testing.T, confirm bool) (fsys *CrashFS, name string, ends []int64, want []kept) {
	fsys = NewCrashFS(seeded(1))
	o := repairable(fsys)
	o.SegmentBytes = 256 << 10
	l, _ := mustOpen(t, o, true)
	ends = []int64{l.Size()}
	for i := range 6 {
		want = append(want, appendTo(l, fmt.Sprintf("%1200d", i))...)
		mustSync(t, l)
		ends = append(ends, l.Size())
	}
	if confirm {
		must(t, l.Confirm())
	}
	return fsys, l.path(segmentName, l.number), ends, want
}

func TestRepairOfLostAndMisdirectedWrites(t *testing.T) {
	fsys, name, ends, want := logOfSmallSyncs(t, true)
	for i := range want {
		from, to := ends[i], ends[i+1]
		for at := int64(0); at <= from; at += BlockSize { // at from, the write is only lost
			damaged := fsys.Crash()
			damaged.damage(t, name, func(b []byte) {
				copy(b[at:], b[from:to])
				clear(b[from:to])
			})
			opened, got := mustOpen(t, repairable(damaged), false)
			same(t, got, want)
			must(t, opened.Scrub())
		}
	}
}

// No damage to a segment makes confirmed records pass for a torn write (L3).
func TestRepairNoticesAnyLossOfConfirmedRecords(t *testing.T) {
	fsys, name, ends, want := logOfSmallSyncs(t, true)
	for _, from := range ends[:len(want)] {
		damaged := fsys.Crash()
		damaged.damage(t, name, func(b []byte) { clear(b[from:]) })
		if _, got, err := openLog(repairable(damaged), false); !errors.Is(err, ErrCorrupt) {
			t.Errorf("zeroed from %d on, the log opens with %d records and %v", from, len(got), err)
		}
	}
}

func TestRepairNoticesALossFromALaterFooter(t *testing.T) {
	fsys, name, ends, _ := logOfSmallSyncs(t, false)
	fsys.damage(t, name, func(b []byte) { clear(b[ends[2] : ends[len(ends)-1]-BlockSize]) })
	if _, got, err := openLog(repairable(fsys), false); !errors.Is(err, ErrCorrupt) {
		t.Errorf("the log opens with %d records and %v", len(got), err)
	}
}

func TestRepairOfEveryBlockOfVersion1(t *testing.T) {
	l := &Log{o: repairable(NewCrashFS(seeded(1))), boot: 1, next: 1, code: newParityCode(0)}
	written := slices.Concat(stripeV1Of(l, []byte(noise(9000))), stripeV1Of(l, []byte("a vote")))
	for at := 0; at < len(written); at += BlockSize {
		buf := slices.Clone(written)
		copy(buf[at:], noise(BlockSize))
		if patches, _, _ := l.mend(buf, segment{first: 1, boot: 1}, math.MaxUint64); len(patches) != 1 || !bytes.Equal(buf, written) {
			t.Errorf("the block at %d leads to %d patches", at, len(patches))
		}
	}
}

func TestCutWritesInPieces(t *testing.T) {
	carry := slices.Repeat([][]byte{[]byte(noise(100_000)), nil, []byte(noise(300))}, 120)
	carry[7] = []byte(noise(maxPieceBytes + 1))
	for _, parity := range []bool{false, true} {
		o := LogOptions{Dir: t.TempDir(), SegmentBytes: 16 << 20, Repairable: parity}
		l, _ := mustOpen(t, o, true)
		allocs.Check(t, 0, allocs.Limit{Fixed: 3 * maxPieceBytes}, func() { must(t, l.Cut(carry)) })
		l.Append(carry[2])
		mustSync(t, l)
		must(t, errors.Join(l.Scrub(), l.Close(false)))
		l, got := mustOpen(t, o, false)
		if !slices.EqualFunc(got, append(carry, carry[2]), func(a kept, b []byte) bool { return a.record == string(b) }) || len(l.Repairs()) > 0 {
			t.Errorf("parity %t: %d records, and the repairs %v", parity, len(got), l.Repairs())
		}
		must(t, l.Close(false))
	}
}

// FuzzFooter repairs a damaged stripe whose footer has valid checksums and any content.
func FuzzFooter(f *testing.F) {
	l := &Log{o: repairable(NewCrashFS(seeded(1))), boot: 1, next: 1, code: newParityCode(0)}
	record, s := []byte("a vote"), segment{first: 1, boot: 1}
	written, valid := stripeOf(l, record), uint64(2*headerSize+len(record)+sealBytes)
	written[headerSize] ^= 1
	for _, length := range []uint64{0, valid, valid + 1, BlockSize, uint64(len(written)), math.MaxInt64, math.MaxUint64} {
		f.Add(uint64(1), length)
		f.Add(uint64(4), length)
	}
	f.Fuzz(func(t *testing.T, first, length uint64) {
		buf := slices.Clone(written[:len(written)-footerBytes])
		buf = appendRecord(buf, 0, header{kind: kindBoot, position: first, boot: 1}, binary.BigEndian.AppendUint64(nil, length))
		allocs.Check(t, len(buf), allocs.Limit{PerByte: 8, Fixed: 64 << 10}, func() { l.mend(buf, s, math.MaxUint64) })
		var got []byte
		_, _, err := walk(buf, 0, s, 2, func(_ header, b []byte) error { got = b; return nil })
		if err != nil || (got != nil || first == 1 && length == valid) && !bytes.Equal(got, record) {
			t.Fatalf("replayed %q: %v", got, err)
		}
	})
}

func TestRepairTurnsToTheNextStripeIfTheParityIsDamagedToo(t *testing.T) {
	fsys, name, ends, want := logOfSmallSyncs(t, true)
	fsys.damage(t, name, func(b []byte) {
		b[ends[2]+100] ^= 1
		b[ends[2]+100+pageBytes] ^= 2
	})
	opened, got := mustOpen(t, repairable(fsys), false)
	same(t, got, want)
	must(t, opened.Scrub())
}

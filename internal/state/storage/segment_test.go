package storage

import (
	"bytes"
	"slices"
	"testing"
)

// A release with another segment size replays the log whole, in either direction, also
// if one segment holds more than its own size. It recycles no file that is too large.
func TestLogOpensWithAnotherSegmentSize(t *testing.T) {
	const small, large = 8 * BlockSize, 32 * BlockSize
	o := LogOptions{Dir: t.TempDir()}
	var want [][]byte
	for i, size := range []int64{large, small, large, small} {
		var got [][]byte
		o.SegmentBytes = size
		l, err := OpenLog(o, i == 0, func(_ uint64, record []byte) error { got = append(got, bytes.Clone(record)); return nil })
		must(t, err)
		if !slices.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("start %d: replayed %d records of %d", i, len(got), len(want))
		}
		for n := range 50 {
			if n == 10 && i > 1 {
				want = want[len(want)-1:]
				must(t, l.Cut(want))
			}
			want = append(want, []byte{byte(i), byte(n)})
			l.Append(want[len(want)-1])
			_, err := l.Sync()
			must(t, err)
		}
		for _, number := range l.spares {
			if info, err := Disk().Stat(l.path(spareName, number)); err != nil || info.Size() > size {
				t.Errorf("start %d: spare %d is too large or missing: %v", i, number, err)
			}
		}
		must(t, l.Scrub())
		must(t, l.Close(false))
	}
}

// A sync writes its stripe and nothing else, also to a segment that is not recycled.
func TestSyncWritesOnlyItsStripe(t *testing.T) {
	l, _ := mustOpen(t, LogOptions{FS: NewCrashFS(seeded(1)), Dir: logDir, SegmentBytes: 16 << 20, Repairable: true}, true)
	for _, x := range []struct{ record, blocks int64 }{{100, 5}, {4300, 6}, {100_000, 29}} {
		want := l.Size() + x.blocks*BlockSize
		l.Append(make([]byte, x.record))
		mustSync(t, l)
		info, err := l.file.Stat()
		must(t, err)
		if info.Size() != want {
			t.Errorf("after a record of %d bytes, the segment has %d bytes, want %d", x.record, info.Size(), want)
		}
	}
	must(t, l.Close(false))
}

func TestStrideIsTheSameForBothSegmentSizes(t *testing.T) {
	for _, size := range []int64{16 << 20, DefaultSegmentBytes} {
		if got := (&Log{o: LogOptions{SegmentBytes: size}}).stride(); got != 256<<10 {
			t.Errorf("segments of %d bytes have a stride of %d", size, got)
		}
	}
}

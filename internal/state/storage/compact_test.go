package storage

import (
	"bytes"
	"errors"
	"path/filepath"
	"slices"
	"testing"
)

// A shrunk log has no spares, grows out of its small segment, and replays whole.
func TestShrunkLog(t *testing.T) {
	o := LogOptions{Dir: t.TempDir(), SegmentBytes: strideShare * BlockSize}
	l, err := OpenLog(o, true, nil)
	if err != nil {
		t.Fatal(err)
	}
	l.Append(make([]byte, o.SegmentBytes*2/3))
	_, err = l.Sync()
	want := [][]byte{[]byte("retained")}
	l.Shrink()
	if err = errors.Join(err, l.Cut(want)); err != nil {
		t.Fatal(err)
	}
	if spares, _ := filepath.Glob(filepath.Join(o.Dir, "*.spare")); len(spares) > 0 || l.capacity != 2*BlockSize {
		t.Errorf("a segment of %d bytes, and spares %v", l.capacity, spares)
	}
	for i := range byte(3) {
		want = append(want, []byte{i})
		l.Append([]byte{i})
		if _, err := l.Sync(); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.Close(false); err != nil || l.capacity != o.SegmentBytes {
		t.Fatalf("a segment of %d bytes: %v", l.capacity, err)
	}
	var got [][]byte
	if l, err = OpenLog(o, false, func(_ uint64, record []byte) error { got = append(got, bytes.Clone(record)); return nil }); err != nil {
		t.Fatal(err)
	}
	if err := l.Close(true); err != nil || !slices.EqualFunc(got, want, bytes.Equal) {
		t.Errorf("replayed %q: %v", got, err)
	}
}

package storage

import (
	"errors"
	"testing"
)

// One call of Scrub cannot be interrupted, so it must not read all tree files that are left
// after the last row. The pass still covers them, and ends although files keep being added.
func TestScrubPacesTreeFiles(t *testing.T) {
	r, err := OpenPebble(Disk(), t.TempDir(), small)
	must(t, err)
	b := r.Backend(r, 1).(backend)
	addFile := func() {
		_, err := b.Append(make([]byte, finishBytes), false)
		batch := b.NewBatch(0)
		batch.Set([]byte("row"), nil)
		batch.SetApplied(1, nil)
		batch.Commit()
		must(t, errors.Join(err, r.Err()))
	}
	addFile()
	addFile()
	next := r.Scrub(nil, 100)
	if addFile(); next == nil || r.Scrub(next, 100) != nil {
		t.Error("a pass over two files did not take two calls")
	}
	must(t, errors.Join(r.Err(), edit(func(b []byte) { b[0] ^= 1 })(r.trees.path(3))))
	if err := errors.Join(scrubAll(r), r.Close()); !errors.Is(err, ErrDamaged) {
		t.Errorf("the next pass found: %v", err)
	}
}

func TestScrubFilesFindsDamagedTreeFile(t *testing.T) {
	r, err := OpenPebble(Disk(), t.TempDir(), small)
	must(t, err)
	b := r.Backend(r, 1).(backend)
	_, err = b.Append(make([]byte, 64<<10), false)
	must(t, err)
	batch := b.NewSortedBatch(1 << 20)
	batch.SetApplied(1, nil)
	batch.Commit()
	must(t, edit(func(b []byte) { b[len(b)-1] ^= 1 })(r.trees.path(1)))
	for over := false; !over; {
		over = b.ScrubFiles(4 << 10)
	}
	if err := r.Close(); !errors.Is(err, ErrDamaged) {
		t.Errorf("one pass found: %v", err)
	}
}

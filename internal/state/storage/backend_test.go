package storage

import (
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// One call of Scrub cannot be interrupted, so it must not read all tree files that are left
// after the last row. The pass still covers them, and ends although files keep being added.
func TestScrubPacesTreeFiles(t *testing.T) {
	r, err := OpenPebble(Disk(), t.TempDir(), small)
	must(t, err)
	b := r.Backend(r, 1).(backend)
	addFile := func() {
		_, err := b.AppendCached(rowstore.Leaves, make([]byte, finishBytes), nil)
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
	_, err = b.AppendCached(rowstore.Leaves, make([]byte, 64<<10), nil)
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

func TestScrubFilesResumesAfterEachStep(t *testing.T) {
	const files, size = 4, 64 << 10
	disk := vfs.NewMem()
	b := tableSet{files, size >> 10}.create(t, disk)
	for range files {
		_, err := b.AppendCached(rowstore.Leaves, make([]byte, size), nil)
		must(t, err)
	}
	batch := b.NewSortedBatch(1 << 30)
	batch.SetApplied(1, nil)
	batch.Commit()
	if got := b.FileBytes(); got/size != 2*files {
		t.Errorf("the files have %d bytes", got)
	}
	for step := 1; step <= files; step++ {
		before := b.ScrubPosition()
		must(t, b.Close())
		b = openBackend(t, disk)
		b.ResumeScrub(before)
		over := b.ScrubFiles(size * 3 / 2)
		if after := b.ScrubPosition(); over != (step == files) || (!over && after.Trees.Last <= before.Trees.Last) {
			t.Fatalf("step %d went from %+v to %+v, and ended the pass: %t", step, before, after, over)
		}
	}
	must(t, b.Close())
}

func TestScrubFilesEndsOnlyAfterTheLastTreeFile(t *testing.T) {
	const files = 2 // each takes a call of its own
	r, err := OpenPebble(Disk(), t.TempDir(), small)
	must(t, err)
	b := r.Backend(r, 1).(backend)
	for range files {
		_, err := b.AppendCached(rowstore.Leaves, make([]byte, finishBytes), nil)
		must(t, err)
	}
	batch := b.NewBatch(0)
	batch.SetApplied(1, nil)
	batch.Commit()
	must(t, edit(func(b []byte) { b[0] ^= 1 })(r.trees.path(files)))
	for over := false; !over; {
		over = b.ScrubFiles(4 << 10)
	}
	if err := r.Close(); !errors.Is(err, ErrDamaged) {
		t.Errorf("one pass found: %v", err)
	}
}

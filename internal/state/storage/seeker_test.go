package storage

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

// The rows numbered below readerRows exist, apart from a run of tombstones and every tenth.
const readerRows, deletedFrom, deletedTo = 6000, 500, 5500

func numberedRow(i int) (key []byte, exists bool) {
	return binary.BigEndian.AppendUint32(nil, uint32(i)), i < readerRows && i%10 != 3 && (i < deletedFrom || i >= deletedTo)
}

// openSeeker also returns a function that reads a row and checks the answer.
func openSeeker(t *testing.T) (*seeker, func(i int)) {
	r, err := OpenPebble(Disk(), t.TempDir(), small)
	must(t, err)
	b := r.Backend(r, 1).(backend)
	for _, deletes := range []bool{false, true} {
		batch := b.NewBatch(0)
		for i := range readerRows {
			if key, exists := numberedRow(i); !deletes {
				batch.Set(key, key)
			} else if !exists {
				batch.Delete(key)
			}
		}
		batch.Commit()
		snapshot := r.db.NewSnapshot() // so that no compaction drops the tombstones
		defer func() { must(t, snapshot.Close()) }()
	}
	s := b.NewReader().(*seeker)
	t.Cleanup(func() { s.Close(); must(t, r.Close()) })
	return s, func(i int) {
		key, exists := numberedRow(i)
		if value, ok := s.Get(key); ok != exists || ok && !bytes.Equal(value, key) {
			t.Fatalf("row %d reads as %x, %t", i, value, ok)
		}
	}
}

func TestReaderCost(t *testing.T) {
	s, read := openSeeker(t)
	for i := range readerRows {
		if _, exists := numberedRow(i); exists {
			read(i)
		}
	}
	stats := s.it.Stats()
	if seeks, steps := stats.ForwardSeekCount[pebble.InterfaceCall], stats.ForwardStepCount[pebble.InternalIterCall]; seeks > 100 || steps > 1500 {
		t.Errorf("900 rows around 5,000 tombstones took %d seeks and %d steps", seeks, steps)
	}
}

// One reader serves many scans, and a page of a table is a short run in each of a few shards.
func TestReaderSeeksOnceForEachRunAndRarelyStepsBetweenScatteredRows(t *testing.T) {
	const runs, scattered = 20, 1000
	s, read := openSeeker(t)
	for run := range runs {
		for i := range 30 {
			if _, exists := numberedRow(run%2*100 + i); exists {
				read(run%2*100 + i)
			}
		}
	}
	before := s.it.Stats()
	if seeks := before.ForwardSeekCount[pebble.InterfaceCall]; seeks > firstSeeks+runs {
		t.Errorf("%d runs took %d seeks", runs, seeks)
	}
	for i := range scattered {
		read(i * 50 % deletedFrom)
	}
	if steps := s.it.Stats().ForwardStepCount[pebble.InterfaceCall] - before.ForwardStepCount[pebble.InterfaceCall]; steps > scattered/2 {
		t.Errorf("%d scattered rows took %d steps", scattered, steps)
	}
}

func TestReaderStepsAgainAfterScatteredRows(t *testing.T) {
	const runs, scattered = 20, 1100
	s, read := openSeeker(t)
	for i := range scattered {
		read(i * 50 % deletedFrom)
	}
	before := s.it.Stats().ForwardSeekCount[pebble.InterfaceCall]
	for run := range runs {
		for i := range 30 {
			if _, exists := numberedRow(run%2*100 + i); exists {
				read(run%2*100 + i)
			}
		}
	}
	if seeks := s.it.Stats().ForwardSeekCount[pebble.InterfaceCall] - before; seeks > 2*seeksUntilTry+runs {
		t.Errorf("%d runs took %d seeks", runs, seeks)
	}
}

func TestReaderInAnyOrder(t *testing.T) {
	_, read := openSeeker(t)
	random := rand.New(rand.NewPCG(1, 2))
	for at := range 200 {
		at = []int{0, deletedTo}[at%2] + random.IntN(deletedFrom)
		for range 50 {
			read(at)
			at = max(0, at+[]int{1, 1, 1, 2, 0, -1, maxSteps}[random.IntN(7)])
		}
	}
}

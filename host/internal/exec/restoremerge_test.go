package exec

import (
	"bytes"
	"crypto/sha256"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/kv"
)

func TestStagedMergeWritesOnlyWhatDiffers(t *testing.T) {
	l, random := newUploaded(t), rand.New(rand.NewPCG(1, 1))
	slot, name := l.track(), []byte("merged")
	rows, old := slot.scopeOf(sha256.Sum256(name), partMachine), map[string]string{}
	lo, hi := verbatimRows(l.Machine)
	for range 200 {
		saved := map[string]string{}
		for range random.IntN(30) {
			saved[string([]byte{lo[0], byte(random.IntN(20))})] = "aaa"[:random.IntN(3)]
		}
		pages, want := []control.RestorePage{nil}, 0
		add := func(key, value string, continued bool) {
			pages[len(pages)-1] = append(pages[len(pages)-1], control.RestoreRow{Key: []byte(key), Value: []byte(value), Continued: continued})
			if continued || random.IntN(4) == 0 {
				pages = append(pages, nil)
			}
		}
		for _, key := range slices.Sorted(maps.Keys(saved)) {
			value := saved[key]
			if len(value) == 2 { // each half may equal the old value
				add(key, value[:1], true)
				value, want = value[1:], want+2
			} else if was, existed := old[key]; !existed || was != value {
				want++
			}
			add(key, value, false)
		}
		s, written := slot.staging(name), 0
		s.merged = nil
		for i, page := range append(pages, nil) {
			differing, _ := s.merge(l.Machine, page, i == len(pages))
			slot.restorePage(kv.Machine{}, name, differing)
			written += len(differing)
		}
		clear(old)
		rows.Scan(lo, hi, func(key, value []byte) bool {
			old[string(key)] = string(value)
			return true
		})
		if !maps.Equal(old, saved) || written != want {
			t.Fatalf("%d writes gave %q; want %d and %q", written, old, want, saved)
		}
	}
	if from, to := verbatimRows(struct{ kv.Machine }{}); !bytes.Equal(from, to) {
		t.Error("a machine that extends the key-value machine does not get all rows")
	}
}

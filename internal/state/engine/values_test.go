package engine

import (
	"bytes"
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// rowReadCounter counts the replicated rows that are read from a store.
type rowReadCounter struct {
	storage.Store
	reads int
}

func (s *rowReadCounter) Peek(key []byte) ([]byte, bool) {
	if key[0] == SpaceRows {
		s.reads++
	}
	return s.Store.Peek(key)
}

func TestLargeValuesComeFromTheCache(t *testing.T) {
	store := &rowReadCounter{Store: storage.NewMemRows()}
	o := Options{Store: store, Run: func(work, done func()) { work(); done() }}
	e := must(Open(o))
	value := func(seq uint64) []byte { return bytes.Repeat([]byte{byte(seq)}, 3000) }
	expect := func(seq uint64, reads int) {
		t.Helper()
		if got, _ := e.Borrow(testKey(1)); !bytes.Equal(got, value(seq)) || store.reads != reads {
			t.Fatalf("got %.1x after %d reads of the store, want %02x after %d", got, store.reads, seq, reads)
		}
	}
	for seq := uint64(1); seq <= 3; seq++ {
		e.Write(Set, testKey(1), value(seq))
		e.EndSlot(seq, nil)
		v := e.Freeze(seq, nil)
		e.Hash(v, true, nil, func(wire.Digest) {})
		e.SaveUpTo(seq)
		e.Release(v)
		expect(seq, 0)
		if e.values.Get(sha256.Sum256(value(seq-1))) != nil {
			t.Fatal("a replaced value is still cached")
		}
	}
	e = must(Open(o))
	expect(3, 1)
	expect(3, 1)
}

func largeValue(fill byte) []byte { return bytes.Repeat([]byte{fill}, 3000) }

// saveLargeValue writes the row testKey(1) in the next slot, and saves that slot.
func (r *replica) saveLargeValue(op Op, fill byte) *Version {
	r.seq++
	r.Write(op, testKey(1), largeValue(fill))
	r.EndSlot(r.seq, nil)
	v := r.Freeze(r.seq, nil)
	r.Hash(v, true, nil, func(wire.Digest) {})
	r.SaveUpTo(r.seq)
	r.work(-1)
	return v
}

func expectLargeValue(t *testing.T, e *Engine, fill byte, when string) {
	t.Helper()
	if got, _ := e.Borrow(testKey(1)); !bytes.Equal(got, largeValue(fill)) {
		t.Fatalf("%s, the row reads %.1x, want %02x", when, got, fill)
	}
}

// A restore deletes rows and adds them again, while a long read may still fill the cache from the old state.
func TestNoCachedValueOutlivesARestore(t *testing.T) {
	r := must(start(t, nil, Options{Store: storage.NewMemRows()}))
	r.saveLargeValue(Add, 1)
	old := r.View()
	defer old.Close()
	r.Write(Delete, testKey(1), nil)
	expectLargeValue(t, old.Rows, 1, "in a view during the restore")
	r.saveLargeValue(Add, 2)
	expectLargeValue(t, r.Engine, 2, "after the restore")
	expectLargeValue(t, old.Rows, 1, "in a view from before the restore")
}

func TestNoCachedValueOutlivesAStateTransfer(t *testing.T) {
	slots := []slot{2: {rows: map[string][]byte{string(testKey(1)): largeValue(2)}}}
	peer, r := must(start(t, slots, Options{Store: storage.NewMemRows()})), must(start(t, slots, Options{Store: storage.NewMemRows()}))
	r.Release(r.saveLargeValue(Add, 1))
	expectLargeValue(t, r.Engine, 1, "before the transfer")
	peer.saveLargeValue(Add, 1)
	r.fetch(peer.saveLargeValue(Set, 2), -1)
	expectLargeValue(t, r.Engine, 2, "after the transfer")
}

// A read does not hash the value that it caches, so a corrupt one is cached under the digest of the right one.
func TestNoCorruptValueOutlivesAStateTransfer(t *testing.T) {
	slots, store := []slot{1: {rows: map[string][]byte{string(testKey(1)): largeValue(1)}}}, storage.NewMemRows()
	v := must(start(t, slots, Options{Store: storage.NewMemRows()})).saveLargeValue(Add, 1)
	must(start(t, slots, Options{Store: store})).saveLargeValue(Add, 1)
	store.Set(testKey(1), largeValue(9))
	r := must(start(t, slots, Options{Store: store}))
	expectLargeValue(t, r.Engine, 9, "before the transfer")
	r.partial = true // as after an abandoned transfer, so that every row is compared
	r.fetch(v, -1)
	expectLargeValue(t, r.Engine, 1, "after the transfer")
}

func TestADigestReadsNoSavedValue(t *testing.T) {
	store := &rowReadCounter{Store: storage.NewMemRows()}
	r := must(start(t, nil, Options{Store: store}))
	r.Release(r.saveLargeValue(Add, 1))
	e := must(Open(Options{Store: store})) // with an empty cache of values
	store.reads = 0
	if digest, length, _ := e.Digest(testKey(1)); digest != sha256.Sum256(largeValue(1)) || length != 3000 || store.reads > 0 {
		t.Errorf("got %v of %d bytes after %d reads of the store", digest, length, store.reads)
	}
}

package engine

import (
	"bytes"
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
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

package engine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// The leaves' filters spare most reads for absent keys, and never hide a row: not at the
// edge of a leaf, nor after splits, joins and cleaning, nor with longer keys in between [I4].
func TestFiltersHideNoRow(t *testing.T) {
	const stems, rest = 6000, 13
	store, random := must(openCached(newDisk(1), 16<<20)), rand.New(rand.NewPCG(1, 1))
	e := must(Open(Options{Store: store, BufferBytes: 1 << 20, Run: func(work, done func()) { work(); done() }}))
	stem := func(i int) []byte { return fmt.Appendf([]byte{SpaceRows, byte(i % 2 << 7), 0}, "%05d///", i) }
	rows := make([][][]byte, stems) // by stem
	for seq := range uint64(12) {
		for range 600 {
			i := random.IntN(stems)
			if seq%4 == 3 { // deleting runs of stems makes thin leaves
				for i = max(i, 8); i%8 > 0; i-- {
					for _, key := range rows[i] {
						e.Write(Delete, key, nil)
					}
					rows[i] = nil
				}
				continue
			}
			for range 1 + random.IntN(3) {
				key := fmt.Appendf(stem(i), "%0*d", rest+random.IntN(2)*7, random.IntN(1e6))
				e.Write(Set, key, nil)
				rows[i] = append(rows[i], key)
			}
		}
		if seq%5 > 0 { // otherwise the writes stay in the buffer
			v := e.Freeze(seq, nil)
			e.Hash(v, seq%3 > 0, nil, func(wire.Digest) { e.SaveUpTo(seq) })
			e.Release(v)
		}
		absent, spared := 0, 0
		for i, keys := range rows {
			slices.SortFunc(keys, bytes.Compare)
			at := slices.IndexFunc(keys, func(key []byte) bool { return len(key) == len(stem(i))+rest })
			e.caches.list = nil
			if key, _, ok := e.First(stem(i), rest); ok != (at >= 0) || ok && !bytes.Equal(key, keys[at]) {
				t.Fatalf("checkpoint %d: found %q among %q", seq, key, keys)
			} else if len(keys) == 0 {
				if absent++; e.iterator().lacks(stem(i), rest) {
					spared++
				}
			}
		}
		if seq%3 > 0 && spared < absent*3/4 {
			t.Errorf("checkpoint %d: only %d of %d absent keys needed no leaf", seq, spared, absent)
		}
	}
	closeStore(t, store)
}

// A row is found wherever its key is divided into a prefix and a rest, also if the rest is
// longer than the part that filters leave out.
func TestFiltersAllowAnyRest(t *testing.T) {
	store := must(openCached(newDisk(1), 16<<20))
	e := must(Open(Options{Store: store, Run: func(work, done func()) { work(); done() }}))
	key := func(i int) []byte { return fmt.Appendf([]byte{SpaceRows, 0, 0}, "%05d/%024d", i, i) }
	for i := range 500 {
		e.Write(Set, key(i), nil)
	}
	v := e.Freeze(1, nil)
	e.Hash(v, true, nil, func(wire.Digest) { e.SaveUpTo(1) })
	e.Release(v)
	for i := range 500 {
		for key, n := key(i), 1; n <= len(key); n++ {
			if _, _, ok := e.First(bytes.Clone(key[:n]), len(key)-n); !ok {
				t.Fatalf("%q is not found by its first %d bytes", key, n)
			}
		}
	}
	closeStore(t, store)
}

package engine

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// First agrees with a scan, which uses no cache, while generations turn over and rows of
// several lengths are written right after they were read.
func TestCachesFollowWrites(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 3))
	r := must(start(t, nil, Options{Store: storage.NewMemRows(), BufferBytes: 32 << 10}))
	key := testKey(0)
	for i := range 20_000 {
		if random.IntN(3) == 0 {
			key = append(testKey(random.IntN(200)), make([]byte, []int{0, 1, 2, 256}[random.IntN(4)])...)
		}
		key[len(key)-1] = byte(random.IntN(3))
		rest := random.IntN(3)
		switch prefix := key[:len(key)-rest]; random.IntN(4) {
		case 0:
			r.Write(Set, key, bytes.Repeat([]byte{byte(i)}, random.IntN(200)))
		case 1:
			r.Write(Delete, key, nil)
		default:
			var wantKey, want []byte
			r.Scan(prefix, prefixEnd(bytes.Clone(prefix)), false, func(k []byte, _ int, value func() []byte) bool {
				if len(k) == len(key) {
					wantKey, want = bytes.Clone(k), bytes.Clone(value())
				}
				return wantKey == nil
			})
			if gotKey, got, _ := r.First(prefix, rest); !bytes.Equal(gotKey, wantKey) || !bytes.Equal(got, want) {
				t.Fatalf("step %d: First(%x, %d) finds %x = %x, want %x = %x", i, prefix, rest, gotKey, got, wantKey, want)
			}
		}
	}
}

// An insert looks for its key and then writes it. Many of them leave a cached row in place.
func TestInsertsEvictNoCachedRow(t *testing.T) {
	const rest = 13
	r := must(start(t, nil, Options{Store: storage.NewMemRows(), BufferBytes: 128 << 10}))
	stem := func(i int) []byte { return fmt.Appendf([]byte{SpaceRows, 0, 0}, "%05d", i) }
	for i := range 1000 {
		if _, _, ok := r.First(stem(i), rest); ok {
			t.Fatalf("key %d exists before it is written", i)
		}
		if r.Write(Add, append(stem(i), make([]byte, rest)...), []byte("value")); i == 0 {
			r.First(stem(0), rest)
		}
	}
	if entry := r.cache(rest).get(stem(0)); entry == nil || !bytes.HasSuffix(entry.row, []byte("value")) {
		t.Errorf("the cache has %v for the one row that was read", entry)
	}
}

package engine

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/tagma-db/tagma/storage"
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

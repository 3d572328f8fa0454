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
	if entry := r.caches.of(rest).get(stem(0)); entry == nil || !bytes.HasSuffix(entry.row, []byte("value")) {
		t.Errorf("the cache has %v for the one row that was read", entry)
	}
}

func TestRowCachesShareOneLimit(t *testing.T) {
	const rowBytes, generation = 128, 96
	const entryBytes = 8 + rowBytes + entryOverhead
	all := rowCaches{limit: generation * entryBytes}
	key := func(i int) []byte { return fmt.Appendf(nil, "%08d", i) }
	add := func(rest, i int) { all.of(rest).add(key(i), &cachedRow{make([]byte, rowBytes)}) }

	add(0, 0)
	add(1, 0)
	for i := range generation - 2 {
		add(2, i)
	}
	if kept := len(all.of(2).young); kept != generation-2 {
		t.Errorf("one kind of row keeps %d entries, although the limit has room for %d", kept, generation-2)
	}

	for i := range 10 * generation {
		add(i%(maxCaches+1), generation+i)
		if all.of(2).get(key(0)) == nil {
			t.Fatalf("a row in use was evicted after %d others", i)
		}
		entries := 0
		for _, c := range all.list {
			entries += len(c.young) + len(c.old)
		}
		if entries > 2*(generation+1) {
			t.Fatalf("the caches have %d entries, and two generations have %d", entries, 2*generation)
		}
	}
	if all.of(0).get(key(0)) != nil {
		t.Error("an unused row has outlasted two generations")
	}
}

// The shortcut to the last row must not keep that row from being promoted when another cache ends a generation.
func TestRowReadRepeatedlyStaysCached(t *testing.T) {
	all := newRowCaches(32 << 10)
	c, hot := all.of(0), []byte("hot")
	c.add(hot, new(cachedRow))
	for range 3 {
		all.grow(all.limit + 1)
		c.get(hot)
	}
	if c.add([]byte("other"), new(cachedRow)); c.get(hot) == nil {
		t.Error("a row that was read in every generation was evicted")
	}
}

func TestCachesCountRowsThatGrow(t *testing.T) {
	all := newRowCaches(32 << 10)
	c, key, value := all.of(0), []byte("key"), make([]byte, 100)
	c.add(key, new(cachedRow))
	before := all.size
	if c.wrote(key, value, Set); all.size-before != len(key)+len(value) {
		t.Errorf("a row of %d bytes counts as %d", len(key)+len(value), all.size-before)
	}
}

func TestReadsWithoutACacheEvictNoRow(t *testing.T) {
	all := newRowCaches(32 << 10)
	key := []byte("key")
	for rest := range maxCaches {
		all.of(rest).add(key, new(cachedRow))
	}
	for range 3 * all.limit / entryOverhead {
		all.of(maxCaches).add(key, new(cachedRow))
	}
	if all.of(0).get(key) == nil {
		t.Error("answers that no cache keeps have evicted one that was kept")
	}
}

func TestCachesFollowBufferBytes(t *testing.T) {
	r := must(start(t, nil, Options{Store: storage.NewMemRows(), BufferBytes: 128 << 10}))
	for _, size := range []int{32 << 10, 0, 1 << 20} {
		if r.SetBufferBytes(size); r.caches.limit != newRowCaches(size).limit {
			t.Errorf("a change to %d bytes gives the caches %d, want %d", size, r.caches.limit, newRowCaches(size).limit)
		}
	}
}

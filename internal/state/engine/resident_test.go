package engine

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/state/storage"
)

// rowOf returns the key of a machine's row in the numbered keyspace.
func rowOf(keyspace int, own ...byte) []byte {
	key := make([]byte, keyspaceEnd, keyspaceEnd+1+len(own))
	key[0] = SpaceRows
	binary.BigEndian.PutUint32(key[1:], uint32(keyspace))
	return append(append(key, 1), own...)
}

// firstByScan is First without any cache.
func firstByScan(e *Engine, prefix []byte, rest int) (key, value []byte) {
	e.Scan(prefix, prefixEnd(bytes.Clone(prefix)), false, func(k []byte, _ int, read func() []byte) bool {
		if len(k) == len(prefix)+rest {
			key, value = bytes.Clone(k), bytes.Clone(read())
		}
		return key == nil
	})
	return key, value
}

// The keyspaces take more memory than a generation has, and some rows are too large to be resident.
func TestResidentRowsFollowWrites(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 4))
	r := must(start(t, nil, Options{Store: storage.NewMemRows(), BufferBytes: 64 << 10}))
	keyspace, hits := 0, 0
	for i := range 30_000 {
		if random.IntN(40) == 0 {
			keyspace = random.IntN(1 + random.IntN(30))
		}
		own := []byte{byte(random.IntN(3)), byte(random.IntN(2)), byte(random.IntN(2))}[:1+random.IntN(3)]
		key, rest := rowOf(keyspace, own...), random.IntN(len(own))
		switch random.IntN(8) {
		case 0:
			r.Write(Set, key, bytes.Repeat([]byte{byte(i)}, random.IntN(2)*random.IntN(600)))
		case 1:
			r.Write(Delete, key, nil)
		default:
			prefix := key[:len(key)-rest]
			wantKey, want := firstByScan(r.Engine, prefix, rest)
			before := r.Lookups()
			if gotKey, got, _ := r.First(prefix, rest); !bytes.Equal(gotKey, wantKey) || !bytes.Equal(got, want) {
				t.Fatalf("step %d: First(%x, %d) finds %x = %x, want %x = %x", i, prefix, rest, gotKey, got, wantKey, want)
			}
			hits += int(1 - (r.Lookups() - before))
		}
	}
	if hits < 5000 {
		t.Errorf("only %d answers were resident", hits)
	}
}

func TestOverlayChangesNoResidentRow(t *testing.T) {
	r := must(start(t, nil, Options{Store: storage.NewMemRows()}))
	head, pending := rowOf(1, 1), rowOf(1, 12)
	r.Write(Set, head, []byte("old"))
	r.Get(head)
	_, before := r.Buffered()
	overlay := r.Overlay()
	overlay.Get(head)
	overlay.First(pending, 1)
	overlay.Write(Set, head, []byte("new"))
	overlay.Write(Set, slices.Concat(pending, []byte{0}), nil)
	for e, want := range map[*Engine]string{overlay: "new", r.Engine: "old"} {
		value, _ := e.Get(head)
		if _, _, found := e.First(pending, 1); string(value) != want || found != (e == overlay) {
			t.Errorf("where the row is %s, it reads %q, and finds the other: %t", want, value, found)
		}
	}
	overlay.EndReads()
	if _, after := r.Buffered(); after != before {
		t.Errorf("reads have taken the buffer from %d to %d bytes", before, after)
	}
}

func TestOutdatedResidentRowIsCaught(t *testing.T) {
	for name, write := range map[string]func(e *Engine){
		"a new value": func(e *Engine) { e.Write(Set, rowOf(1, 1), []byte("new")) },
		"a deletion":  func(e *Engine) { e.Write(Delete, rowOf(1, 1), nil) },
		"a new row":   func(e *Engine) { e.Write(Set, rowOf(1, 12, 0), nil) },
	} {
		t.Run(name, func(t *testing.T) {
			r := must(start(t, nil, Options{Store: storage.NewMemRows()}))
			read := func() {
				r.Get(rowOf(1, 1))
				r.First(rowOf(1, 12), 1)
			}
			r.Write(Set, rowOf(1, 1), []byte("old"))
			read()
			hidden := r.caches.residents
			r.caches.residents = residents{}
			write(r.Engine)
			r.caches.residents = hidden
			defer func() {
				if recover() == nil {
					t.Error("the outdated answer was given")
				}
			}()
			read()
		})
	}
}

func TestResidentRowsOfManyKeyspacesStayWithinTheBudget(t *testing.T) {
	const keyspaces, bufferBytes = 100_000, 16 << 20
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	r := must(start(t, nil, Options{Store: storage.NewMemRows(), BufferBytes: bufferBytes}))
	before, most := heap(), 0
	for keyspace := range keyspaces {
		for tag := range byte(10) {
			r.First(rowOf(keyspace, tag), 8)
		}
		if keyspace%9973 == 0 {
			most = max(most, heap()-before)
		}
	}
	if budget := 2 * cacheLimit(bufferBytes); most > budget || most < budget/4 {
		t.Errorf("they take up to %d KiB, and two generations may have %d", most>>10, budget>>10)
	}
}

func TestResidentRowThatGrowsCountsTowardsTheBudget(t *testing.T) {
	caches, key := newRowCaches(1<<20), rowOf(1, 1)
	tail, _ := tailOf(key)
	caches.addResident(key, residentRow{tail: tail}, nil, nil)
	for _, size := range []int{0, 400} {
		caches.wroteResident(Set, key, make([]byte, size))
		if held := caches.residentsOf(key).size(); held < size || caches.size != held {
			t.Errorf("with a value of %d bytes, the keyspace holds %d, of which %d are counted", size, held, caches.size)
		}
	}
}

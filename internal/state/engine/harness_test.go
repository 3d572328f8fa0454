package engine

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/storage"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func testKey(i int) []byte { return []byte{SpaceRows, byte(i%3) << 6, 0, byte(i >> 6), byte(i & 63)} }

type write struct {
	op         Op
	key, value []byte
}

// slot is one step of a history, with the expected state after it.
type slot struct {
	writes               []write
	checkpoint, boundary bool
	rows                 map[string][]byte
	trees                [3]*merkle.Tree // at the last boundary
	head                 Head
}

// history returns random slots, indexed by sequence number, with roots from package merkle.
func history(seed uint64, slots, keys int) []slot {
	random, since := rand.New(rand.NewPCG(seed, 1)), map[string]bool{}
	list := []slot{{rows: map[string][]byte{}, trees: [3]*merkle.Tree{merkle.New(), merkle.New(), merkle.New()}}}
	for seq := 1; seq <= slots; seq++ {
		s := slot{rows: maps.Clone(list[seq-1].rows), trees: list[seq-1].trees, boundary: seq%4 == 0}
		s.checkpoint = s.boundary || seq == slots || random.IntN(4) == 0
		run, start := random.IntN(6) == 0, random.IntN(keys)
		for i := range random.IntN(keys / 4) {
			w := write{Set, testKey(random.IntN(keys)), bytes.Repeat([]byte{byte(seq)}, random.IntN(80))}
			if run {
				w.key = testKey(start + 3*i)
			}
			if s.rows[string(w.key)] = w.value; run || random.IntN(5) == 0 {
				w.op, w.value = Delete, nil
				delete(s.rows, string(w.key))
			}
			s.writes, since[string(w.key)] = append(s.writes, w), true
		}
		s.hash(seq, since)
		list = append(list, s)
	}
	return list
}

func (s *slot) hash(seq int, since map[string]bool) {
	var changes [3][]merkle.Change
	for _, key := range slices.Sorted(maps.Keys(since)) {
		c := merkle.Change{Row: merkle.Row{Key: []byte(key), Length: packed.Deleted}, Delete: s.boundary}
		if value, ok := s.rows[key]; ok {
			c.Value, c.Length, c.Delete = sha256.Sum256(value), uint64(len(value)), false
		}
		changes[key[1]>>6] = append(changes[key[1]>>6], c)
	}
	for i := range s.trees {
		if s.boundary {
			s.trees[i], changes[i] = must(s.trees[i].Apply(changes[i])), nil
			clear(since)
		}
		if s.trees[i].Len() > 0 {
			s.head.partitions = append(s.head.partitions, partition{partitionOf(testKey(i)), packed.Ref{Digest: s.trees[i].Root()}})
		}
	}
	s.head.Record, s.head.changes = fmt.Append(nil, seq), must(merkle.New().Apply(slices.Concat(changes[:]...))).Root()
}

// replica drives an Engine through a history. Its jobs run only when the test says so.
type replica struct {
	*Engine
	t        *testing.T
	slots    []slot
	seq      uint64
	jobs     []func()
	versions []*Version
}

func openPebble(fsys storage.FS) (*storage.PebbleRows, error) { return openCached(fsys, 8<<10) }

func openCached(fsys storage.FS, cacheBytes int64) (*storage.PebbleRows, error) {
	return storage.OpenPebble(fsys, "rows", storage.PebbleOptions{MemTableBytes: 1 << 20, CacheBytes: cacheBytes})
}

func newDisk(seed uint64) *storage.CrashFS {
	return storage.NewCrashFS(rand.New(rand.NewPCG(seed, 2)).IntN)
}

func start(t *testing.T, slots []slot, o Options) (r *replica, err error) {
	r = &replica{t: t, slots: slots}
	o.Run = func(work, done func()) { r.jobs = append(r.jobs, work, done) }
	r.Engine, err = Open(o)
	r.seq = o.Store.Applied()
	return r, err
}

// work runs n halves of jobs, or all if n is negative.
func (r *replica) work(n int) {
	for ; n != 0 && len(r.jobs) > 0; n-- {
		job := r.jobs[0]
		r.jobs = r.jobs[1:]
		job()
	}
}

func (r *replica) execute() {
	before, written := r.slots[r.seq].rows, map[string]bool{}
	r.seq++
	s := &r.slots[r.seq]
	for _, w := range s.writes {
		first, replaced := r.Write(w.op, w.key, w.value)
		if r.Err() == nil && (first == written[string(w.key)] || first && max(replaced, 0) != len(before[string(w.key)])) {
			r.t.Fatalf("slot %d, key %x: first %v, replaced %d", r.seq, w.key, first, replaced)
		}
		written[string(w.key)] = true
	}
	if r.EndSlot(r.seq, s.head.Record); s.checkpoint {
		r.checkpoint(s.boundary)
	}
}

func (r *replica) checkpoint(boundary bool) {
	head := &r.slots[r.seq].head
	v := r.Freeze(r.seq, head.Record)
	r.versions = append(r.versions, v)
	r.Hash(v, boundary, nil, func(root wire.Digest) {
		if root != head.Root() {
			r.t.Fatalf("wrong root after slot %d", v.seq)
		}
	})
}

func (r *replica) releaseBelow(seq uint64) {
	for ; len(r.versions) > 0 && r.versions[0].seq < seq; r.versions = r.versions[1:] {
		r.Release(r.versions[0])
	}
}

// advance executes and saves up to a slot.
func (r *replica) advance(seq int) {
	for r.seq < uint64(seq) && r.Err() == nil {
		r.execute()
		r.SaveUpTo(r.seq)
		r.work(-1)
		r.releaseBelow(r.seq)
	}
}

func (r *replica) stop() {
	r.EndReads()
	r.releaseBelow(math.MaxUint64)
}

// compare requires the right rows in [lo, hi), in both directions, or a reported failure.
func (r *replica) compare(lo, hi []byte) {
	r.t.Helper()
	rows := r.slots[r.seq].rows
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(rows)), func(key string) bool { return key < string(lo) || key >= string(hi) })
	for _, back := range []bool{false, true} {
		var got []string
		r.Scan(lo, hi, back, func(key []byte, length int, value func() []byte) bool {
			if expected := rows[string(key)]; (length != len(expected) || !bytes.Equal(value(), expected)) && r.Err() == nil {
				r.t.Fatalf("slot %d: wrong value of %x", r.seq, key)
			}
			if got = append(got, string(key)); len(got)%50 == 0 {
				r.Get(lo) // a nested read does not disturb the scan
			}
			return true
		})
		if r.Err() == nil && !slices.Equal(got, want) {
			r.t.Fatalf("slot %d, back %v: %d keys, want %d", r.seq, back, len(got), len(want))
		}
		slices.Reverse(want)
	}
}

// whole requires the complete state of the current slot, in memory and in the store.
func (r *replica) whole() {
	r.t.Helper()
	r.compare(rowStart, rowEnd)
	if r.seq > 0 {
		r.checkpoint(false)
		r.SaveUpTo(r.seq)
	}
	r.work(-1)
	if err := r.Verify(); err != nil {
		r.t.Fatalf("slot %d: %v", r.seq, err)
	}
}

func closeStore(t *testing.T, store storage.Store) {
	t.Helper()
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
}

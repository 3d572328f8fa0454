package host

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/storage"
	"github.com/tagma-db/tagma/wire"
)

// history is a state that grows slot by slot, as rows and as trees.
type history struct {
	t     *testing.T
	rand  *rand.Rand
	nodes nodeStore
	rows  map[string][]byte
	base  forest
	since changes
}

// change writes and deletes some of so many rows.
func (s *history) change(n, of int) {
	for range n {
		key := append([]byte{spacePartition}, make([]byte, 34)...)
		binary.BigEndian.PutUint32(key[1:], uint32(s.rand.IntN(2))<<20) // two partitions
		binary.BigEndian.PutUint32(key[31:], uint32(s.rand.IntN(of)))
		if s.rand.IntN(4) == 0 {
			delete(s.rows, string(key))
			s.since[string(key)] = written{deleted: true}
			continue
		}
		value := binary.BigEndian.AppendUint64(nil, s.rand.Uint64N(3))
		s.rows[string(key)] = value
		s.since[string(key)] = written{value: sha256.Sum256(value), length: 8}
	}
}

// boundary puts the changes into the trees, and saves these.
func (s *history) boundary() {
	base, err := s.base.apply(s.since.sorted(), s.nodes)
	if err == nil {
		err = base.delta(s.base, func(d wire.Digest, raw []byte) { s.nodes.store.Set(s.nodes.key(d), raw) }, func(wire.Digest) {})
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.nodes.store.Commit(1)
	s.base, s.since = base, changes{}
}

// TestSearch: what a search finds makes the rows of one state out of those of
// another, from a whole state and from a mixture of states; and from a whole
// one it looks only at what changed since the trees.
func TestSearch(t *testing.T) {
	for seed := range uint64(60) {
		store := storage.NewMemRows()
		s := &history{t: t, rand: rand.New(rand.NewPCG(seed, 1)), nodes: nodeStore{store, 1}, rows: map[string][]byte{}, since: changes{}}
		if seed%5 > 0 { // else nothing is here
			s.change(6000, 3000)
			s.boundary()
			s.change(s.rand.IntN(100), 3000)
		}
		whole := seed%3 > 0
		old, here := *s, maps.Clone(s.rows)
		old.since = maps.Clone(s.since)
		s.boundary()
		s.change(s.rand.IntN(300), 3100)
		s.boundary()
		s.change(s.rand.IntN(100), 3100)
		for key, value := range s.rows {
			if !whole && s.rand.IntN(2) == 0 {
				here[key] = value // fetched before a crash
			}
		}
		for key, value := range here {
			store.Set([]byte(key), value)
		}
		store.Commit(2)
		x := &search{nodes: s.nodes, roots: s.base.roots(), changes: changeTree(s.since.sorted()), whole: whole, trees: old.base, since: old.since}
		for !x.over {
			f := x.step(store.Snapshot())
			if f.err != nil {
				t.Fatal(f.err)
			}
			for _, key := range f.extra {
				if _, ok := here[string(key)]; !ok {
					t.Fatal("a row that is not here is one too many")
				}
				delete(here, string(key))
			}
			for _, row := range f.missing {
				value := s.rows[string(row.Key)]
				if bytes.Equal(here[string(row.Key)], value) || row.Value != sha256.Sum256(value) {
					t.Fatal("a row that is here is missing, or another is")
				}
				here[string(row.Key)] = value
			}
		}
		if !maps.EqualFunc(here, s.rows, slices.Equal) {
			t.Fatalf("seed %d: the %d rows found are not the %d of the state", seed, len(here), len(s.rows))
		}
		if changed := len(old.since) + len(s.since); whole && x.looked > uint64(changed) {
			t.Fatalf("seed %d: looked at %d rows, and %d changed since the trees", seed, x.looked, changed)
		}
	}
}

// TestEpochWaitsForWhatRunsBeside: an epoch is durable while a transfer looks beside the host
// for nodes that are not needed any more. The next one begins afterwards, or what was found
// would be installed in it, and nodes deleted that it needs [I1].
func TestEpochWaitsForWhatRunsBeside(t *testing.T) {
	h := newMember(t).host
	h.epochs.enterAt, h.barrier.synced = 1, max(h.barrier.synced, 1)
	h.stateSync.transfer = &transfer{h: h, reader: h.o.Store.Snapshot()}
	if h.enter() || h.stateSync.transfer == nil {
		t.Error("I1: the next epoch has begun")
	}
	h.Close()
}

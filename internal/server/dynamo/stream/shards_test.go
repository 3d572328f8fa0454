package stream

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/kv"
)

// splitTree is a table whose shards split at random, each at a revision of its own.
type splitTree struct {
	leaves   []shard.Place
	closedAt map[shard.Place]int64
	millis   map[shard.Place]int64 // of the splits that have a time
	revision int64
	reads    atomic.Int64
}

func newSplitTree(roots int) *splitTree {
	m := &splitTree{closedAt: map[shard.Place]int64{}, millis: map[shard.Place]int64{}}
	for root := range roots {
		m.leaves = append(m.leaves, shard.Place{Root: root})
	}
	return m
}

func (m *splitTree) split(leaf int, millis int64) {
	parent := m.leaves[leaf]
	m.revision++
	m.closedAt[parent], m.millis[parent] = m.revision, millis
	m.leaves[leaf] = parent.Child(0)
	m.leaves = append(m.leaves, parent.Child(1))
}

// stream returns one as a gateway that has just started sees it.
func (m *splitTree) stream(roots int) *Stream {
	return &Stream{Stream: someStream, Schema: &schema.Table{}, tree: tree{roots: roots, readFirstLeaf: m.readFirstLeaf,
		awaitTime: func(context.Context, int64) error { return nil }, lastList: new(atomic.Pointer[store.ShardList])}}
}

func (m *splitTree) growTo(leaves int, random *rand.Rand) schema.Cut {
	for len(m.leaves) < leaves {
		m.split(random.IntN(len(m.leaves)), someStream.Created+m.revision)
	}
	revisions := map[shard.Place]int64{}
	for _, p := range m.leaves {
		revisions[p] = m.revision
	}
	return schema.NewCut(revisions)
}

func (m *splitTree) readFirstLeaf(_ context.Context, p shard.Place, _ kv.Op) (shard.Place, kv.Result, error) {
	m.reads.Add(1)
	leaf, history := shard.Place{Root: p.Root}, kv.HistoryReply{}
	for m.closedAt[leaf] != 0 {
		history.Splits = append(history.Splits, m.closedAt[leaf])
		history.SplitMillis = append(history.SplitMillis, m.millis[leaf])
		leaf = leaf.Child(shard.Point{Bits: p.Prefix}.Bit(leaf.Depth))
	}
	return leaf, kv.Result{Revision: m.revision, Reply: history}, nil
}

func TestPagesOfTenThousandShards(t *testing.T) {
	const roots, limit = 3, 100
	m, random := newSplitTree(roots), rand.New(rand.NewPCG(1, 2))
	begin, end := m.growTo(1000, random), m.growTo(4000, random)
	m.growTo(10_000, random)
	for name, c := range map[string]struct {
		begin, end    schema.Cut
		first, leaves int
	}{
		"from the start": {nil, nil, roots, 10_000},
		"enabled later":  {begin, nil, 1000, 10_000},
		"disabled":       {begin, end, 1000, 4000},
	} {
		s := m.stream(roots)
		s.begin, s.end = c.begin, c.end
		m.reads.Store(0)
		var ids []string
		listed := map[string]Shard{}
		for after, more := "", true; more; after = ids[len(ids)-1] {
			page, next, err := s.Shards(t.Context(), after, limit)
			if more = next; err != nil || more && len(page) != limit {
				t.Fatalf("%s: a page has %d shards: %v", name, len(page), err)
			}
			for _, x := range page {
				if parent := listed[x.ParentID]; x.ParentID != "" && (parent.Last == "" || parent.Last >= x.First) {
					t.Fatalf("%s: shard %+v follows %+v", name, x, parent)
				}
				ids, listed[x.ID] = append(ids, x.ID), x
			}
		}
		if want := 2*c.leaves - c.first; len(listed) != want || len(ids) != want || !slices.IsSorted(ids) || m.reads.Load() > int64(3*c.leaves) {
			t.Errorf("%s: got %d shards, want %d in order; all pages took %d reads", name, len(ids), want, m.reads.Load())
		}
	}
}

// Each root is in a group with a clock of its own, and splits happen between any two reads.
func TestNoShardAppearsBelowAListedOne(t *testing.T) {
	const roots, leaves = 4, 60
	for seed := range uint64(100) {
		m, random := newSplitTree(roots), rand.New(rand.NewPCG(seed, 3))
		var mu sync.Mutex
		var clocks [roots]int64
		for i := range clocks {
			clocks[i] = someStream.Created - 3000 + random.Int64N(6000)
		}
		gateways := []*Stream{m.stream(roots), m.stream(roots)}
		for _, s := range gateways {
			s.readFirstLeaf = func(ctx context.Context, p shard.Place, op kv.Op) (shard.Place, kv.Result, error) {
				mu.Lock()
				defer mu.Unlock()
				clocks[random.IntN(roots)] += random.Int64N(300)
				if i := random.IntN(len(m.leaves)); len(m.leaves) < leaves && random.IntN(8) == 0 {
					m.split(i, clocks[m.leaves[i].Root])
				}
				return m.readFirstLeaf(ctx, p, op)
			}
			s.awaitTime = func(_ context.Context, second int64) error {
				for i := range clocks {
					clocks[i] = max(clocks[i], 1000*second)
				}
				return nil
			}
		}
		known, highest := map[string]bool{"": true}, ""
		for done := false; !done; {
			complete := len(m.leaves) == leaves
			page, more, err := gateways[random.IntN(2)].Shards(t.Context(), highest, 3)
			if err != nil {
				t.Fatal(err)
			}
			for _, x := range page {
				if !known[x.ParentID] {
					t.Fatalf("seed %d: shard %s comes before its parent", seed, x.ID)
				}
				known[x.ID], highest = true, x.ID
			}
			done = complete && !more
		}
		if got, want := len(known)-1, 2*leaves-roots; got != want {
			t.Fatalf("seed %d: the consumer knows %d of %d shards", seed, got, want)
		}
	}
}

func TestParentStaysOpenUntilItsChildrenAreListed(t *testing.T) {
	m := newSplitTree(2)
	m.split(0, someStream.Created+10)
	s := m.stream(2)
	s.awaitTime = func(_ context.Context, second int64) error {
		m.split(1, 1000*second)
		return nil
	}
	list, _, err := s.Shards(t.Context(), "", 100)
	if err != nil || len(list) != 4 || list[0].Last == "" || list[1].Last != "" {
		t.Errorf("the list is %+v (%v)", list, err)
	}
}

// v0.8 gave every shard the stream's time, and its consumers have stored those IDs.
func TestShardsOfUndatedSplitsKeepTheirIDs(t *testing.T) {
	m := newSplitTree(1)
	m.split(0, 0)
	m.split(1, someStream.Created+5000)
	s := m.stream(1)
	list, _, err := s.Shards(t.Context(), "any text", 100)
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, x := range list {
		ids = append(ids, x.ID)
		if _, err := s.find(t.Context(), x.ID); err != nil {
			t.Errorf("shard %s: %v", x.ID, err)
		}
	}
	want := []string{"shardId-00000001800000000123-00000000000000000000", "shardId-00000001800000000123-00000000000000000001",
		"shardId-00000001800000000123-00800000000000000001",
		"shardId-00000001800000005123-00800000000000000002", "shardId-00000001800000005123-00c00000000000000002"}
	if !slices.Equal(ids, want) {
		t.Errorf("the IDs are %v", ids)
	}
	if _, err := s.find(t.Context(), "shardId-00000001800000000123-00800000000000000002"); !errors.Is(err, errNoShard) {
		t.Errorf("an ID with another time gives %v", err)
	}
}

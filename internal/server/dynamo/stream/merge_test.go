package stream

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/kv"
)

// rootHistory is a splitTree whose leaves have the changes of its root, one in each revision.
type rootHistory struct {
	splitTree
	revisions map[shard.Place][]int64 // by leaf, ascending
	value     []byte                  // of every change
	compacted map[shard.Place]int64
	recovered shard.Place // a leaf in generation 1, unless it is the root

	bytes, losses atomic.Int64
}

func newRootHistory(leaves int, changes int64, valueBytes int) *rootHistory {
	m := &rootHistory{revisions: map[shard.Place][]int64{}, value: make([]byte, valueBytes), compacted: map[shard.Place]int64{}}
	m.leaves, m.closedAt, m.revision = []shard.Place{{}}, map[shard.Place]int64{}, changes
	m.millis = map[shard.Place]int64{}
	random := rand.New(rand.NewPCG(1, 2))
	m.growTo(leaves, random)
	for revision := range changes {
		leaf := m.leaves[random.IntN(leaves)]
		m.revisions[leaf] = append(m.revisions[leaf], revision+1)
	}
	return m
}

func (m *rootHistory) read(ctx context.Context, p shard.Place, op kv.Op) (shard.Place, kv.Result, error) {
	leaf, result, _ := m.readFirstLeaf(ctx, p, op)
	result.Compacted = m.compacted[leaf]
	log, isLog := op.(kv.ChangeLog)
	if !isLog {
		if history := result.Reply.(kv.HistoryReply); leaf == m.recovered {
			history.Generation = 1
			result.Reply = history
		}
		return leaf, result, nil
	}
	if log.From.Revision <= result.Compacted {
		return leaf, result, kv.CodeCompacted
	}
	reply := kv.ChangeLogReply{Next: kv.Position{Revision: log.To + 1}}
	for _, revision := range m.revisions[leaf] {
		if revision < log.From.Revision || revision > log.To {
			continue
		}
		if n := len(reply.Changes); n == int(log.Count) || n > 0 && (n+1)*len(m.value) > int(log.Bytes) {
			reply.Next = kv.Position{Revision: revision}
			break
		}
		reply.Changes = append(reply.Changes, kv.LoggedChange{Event: kv.Event{KV: kv.KV{Mod: revision, Value: m.value}}})
		m.bytes.Add(int64(len(m.value)))
	}
	result.Reply = reply
	return leaf, result, nil
}

func (m *rootHistory) open(t *testing.T) (*Stream, span) {
	changes := func(ctx context.Context, p shard.Place, op kv.ChangeLog, _ *memory.Hold) (shard.Place, kv.Result, error) {
		return m.read(ctx, p, op)
	}
	s := &Stream{Stream: someStream, Schema: &schema.Table{}, tree: tree{1, m.read, changes, nil, new(atomic.Pointer[store.ShardList]), func() { m.losses.Add(1) }, nil}}
	root, err := s.find(t.Context(), shardID(someStream.Created, shard.Place{}))
	if err != nil {
		t.Fatal(err)
	}
	return s, root
}

func TestCostOfThePagesOfAClosedShard(t *testing.T) {
	for _, c := range []struct {
		leaves     int
		changes    int64
		valueBytes int
	}{{1000, 5000, 1000}, {1000, 20, 400_000}, {40, 1000, 20_000}} {
		m := newRootHistory(c.leaves, c.changes, c.valueBytes)
		s, root := m.open(t)
		var got []int64
		var pages, mostReads, mostBytes int64
		for from := (kv.Position{Revision: 1}); from.Revision <= root.last; pages++ {
			m.reads.Store(0)
			m.bytes.Store(0)
			p, err := s.readPage(t.Context(), root, from, 1000)
			if err != nil || comparePositions(p.end, from) <= 0 || len(p.changes)*c.valueBytes > pageBytes {
				t.Fatalf("%+v: the page from %v has failed, is too large or does not advance: %v", c, from, err)
			}
			for _, change := range p.changes {
				got = append(got, change.KV.Mod)
			}
			from = p.end
			mostReads = max(mostReads, m.reads.Load())
			mostBytes = max(mostBytes, m.bytes.Load())
		}
		t.Logf("%+v: %d pages, each with at most %d reads of together %d kB", c, pages, mostReads, mostBytes/1000)
		if int64(len(got)) != c.changes || !slices.IsSorted(got) || len(slices.Compact(got)) != int(c.changes) {
			t.Errorf("%+v: got %d changes, or not in order", c, len(got))
		}
		if mostReads > int64(c.leaves) || mostBytes > 16*pageBytes {
			t.Errorf("%+v: a page has taken %d reads and %d bytes", c, mostReads, mostBytes)
		}
	}
}

func TestTrimmedShardCostsFewReads(t *testing.T) {
	m := newRootHistory(1000, 1000, 1)
	for _, leaf := range m.leaves {
		m.compacted[leaf] = m.revision
	}
	s, root := m.open(t)
	m.reads.Store(0)
	_, err := s.readPage(t.Context(), root, kv.Position{Revision: 1}, 1000)
	from, horizonErr := s.horizon(t.Context(), root, root.after+1)
	if !errors.Is(err, errTrimmed) || horizonErr != nil || from.Revision <= root.last || m.reads.Load() > 4 {
		t.Errorf("a page gives %v, and the horizon is %v (%v), after %d reads", err, from, horizonErr, m.reads.Load())
	}
}

// The recovery has also compacted the leaf, so that its ancestors would look trimmed.
func TestRecoveredLeafHasNoIterator(t *testing.T) {
	m := newRootHistory(8, 100, 1)
	m.recovered = m.leaves[len(m.leaves)-1]
	m.compacted[m.recovered] = m.revision
	s, root := m.open(t)
	for _, p := range []shard.Place{m.recovered, root.place} {
		if _, err := s.Iterator(t.Context(), shardID(someStream.Created, p), TrimHorizon, "", 0); !errors.Is(err, errRestored) {
			t.Errorf("TRIM_HORIZON of %s gives %v", p, err)
		}
	}
	_, pageErr := s.readPage(t.Context(), root, kv.Position{Revision: 1}, 1000)
	_, _, listErr := s.Shards(t.Context(), "", 100)
	if !errors.Is(pageErr, errRestored) || !errors.Is(listErr, errRestored) || m.losses.Load() == 0 {
		t.Errorf("a page gives %v and the list %v, and %d losses were noted", pageErr, listErr, m.losses.Load())
	}
}

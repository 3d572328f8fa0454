package stream

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// lineage is what a leaf says of itself and its ancestors.
type lineage struct {
	leaf       shard.Place
	revision   int64
	generation generation
	splits     []int64 // the last revision of each ancestor, by depth
	millis     []int64 // the time of each of those splits, if it was asked for and is known
}

// lineageOf reads the first leaf of a place, and reports whether the table has a shard there.
// It fails if that leaf was restored or recovered after the stream's beginning.
func (s *Stream) lineageOf(ctx context.Context, p shard.Place) (lineage, bool, error) {
	return s.readLineage(ctx, p, kv.GetHistory{})
}

// datedLineageOf is lineageOf with the times of the splits.
func (s *Stream) datedLineageOf(ctx context.Context, p shard.Place) (lineage, bool, error) {
	l, exists, err := s.readLineage(ctx, p, kv.GetHistory{At: 1, Final: true})
	if errors.Is(err, kv.CodeMalformed) { // the group is not upgraded yet
		return s.lineageOf(ctx, p)
	}
	return l, exists, err
}

func (s *Stream) readLineage(ctx context.Context, p shard.Place, op kv.GetHistory) (lineage, bool, error) {
	if p.Root >= s.roots {
		return lineage{}, false, nil
	}
	leaf, result, err := s.readFirstLeaf(ctx, p, op)
	if err != nil {
		return lineage{}, false, err
	}
	history := result.Reply.(kv.HistoryReply)
	if began, _ := s.generations.At(leaf); history.Generation != began && s.State != schema.StreamEnabling {
		if s.State == schema.StreamEnabled {
			s.noteLoss()
		}
		return lineage{}, false, errRestored
	}
	if len(history.Splits) != leaf.Depth {
		return lineage{}, false, apierr.New(apierr.Internal, "Shard %s of the table reports %d ancestors", leaf, len(history.Splits))
	}
	return lineage{leaf, result.Revision, shorten(history.Generation), history.Splits, history.SplitMillis}, leaf.Depth >= p.Depth, nil
}

// createdAt returns the time in the ID of a leaf's ancestor, or of the leaf itself. It is never before the parent's,
// whatever the clocks were. A split before protocol version 9 has no time, so its children keep the parent's.
func (s *Stream) createdAt(l lineage, depth int) int64 {
	created := s.ShardsCreated()
	for _, millis := range l.millis[:min(depth, len(l.millis))] {
		if millis != 0 {
			created = max(created, millis, s.ShardsCreated()+1)
		}
	}
	return created
}

func (s *Stream) idAt(l lineage, depth int) string {
	return shardID(s.createdAt(l, depth), ancestor(l.leaf, depth))
}

func ancestor(p shard.Place, depth int) shard.Place {
	return shard.Place{Root: p.Root, Depth: depth, Prefix: p.Prefix >> (shard.MaxDepth - depth) << (shard.MaxDepth - depth)}
}

// following returns the subtrees of top that follow a place within it, in order.
func following(p, top shard.Place) (subtrees []shard.Place) {
	for depth := p.Depth - 1; depth >= top.Depth; depth-- {
		if second := ancestor(p, depth).Child(1); !p.Within(second) {
			subtrees = append(subtrees, second)
		}
	}
	return subtrees
}

// span is the revisions of one of a stream's shards.
type span struct {
	place       shard.Place
	generation  generation
	after, last int64 // it has those above the first, up to and with the second
	closed      bool  // last is final
}

// spanAt returns a leaf's ancestor at a depth, or the leaf itself, and reports whether that is a shard of the stream.
func (s *Stream) spanAt(l lineage, depth int) (span, bool) {
	x := span{place: ancestor(l.leaf, depth), generation: l.generation, last: l.revision, closed: depth < l.leaf.Depth}
	if x.closed {
		x.last = l.splits[depth]
	}
	begin, hadSplit := s.begin.At(x.place)
	before := hadSplit && x.closed && x.last <= begin // a restore may have undone that split
	x.after = begin
	if depth > 0 {
		x.after = max(begin, l.splits[depth-1])
	}
	if s.end != nil {
		end, _ := s.end.At(x.place)
		x.last = min(x.last, end)
		x.closed = true
	}
	x.last = max(x.last, x.after)
	return x, s.State != schema.StreamEnabling && !before && s.reaches(x.place)
}

// reaches reports false for a place that has come from a split after the stream's end.
func (s *Stream) reaches(p shard.Place) bool {
	if s.end == nil || p.Depth == 0 {
		return true
	}
	_, hadSplit := s.end.At(ancestor(p, p.Depth-1))
	return hadSplit
}

// A shard's first and last numbers are no record's, and also rise from an empty shard to its children.
func (x span) first() sequence { return x.edge(x.after, 0) }

func (x span) final() sequence { return x.edge(x.last, 1) }

func (x span) edge(revision int64, side uint32) sequence {
	return sequence{kv.Position{Revision: revision, Sub: afterChanges + 2*uint32(x.place.Depth) + side}, x.generation}
}

// find returns the shard with an ID.
func (s *Stream) find(ctx context.Context, id string) (span, error) {
	p, ok := placeOfShard(id)
	if !ok {
		return span{}, errNoShard
	}
	l, exists, err := s.datedLineageOf(ctx, p)
	if !exists {
		return span{}, cmp.Or(err, error(errNoShard))
	}
	x, ok := s.spanAt(l, p.Depth)
	if !ok || id != s.idAt(l, p.Depth) {
		return span{}, errNoShard
	}
	return x, nil
}

// together calls do concurrently for the numbers below n, and returns the first error by number.
// It passes the stream through which to read.
func (s *Stream) together(n int, do func(s *Stream, i int) error) error {
	if n == 1 {
		return do(s, 0)
	}
	marked := *s
	if s.fanOut != nil {
		marked.tree = s.fanOut(n)
	}
	errs := make([]error, n)
	var running sync.WaitGroup
	for i := range n {
		running.Go(func() { errs[i] = do(&marked, i) })
	}
	running.Wait()
	return cmp.Or(errs...)
}

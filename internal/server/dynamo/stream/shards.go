package stream

import (
	"cmp"
	"context"
	"slices"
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
}

// lineageOf reads the first leaf of a place, and reports whether the table has a shard there.
// It fails if that leaf was restored or recovered after the stream's beginning.
func (s *Stream) lineageOf(ctx context.Context, p shard.Place) (lineage, bool, error) {
	if p.Root >= s.roots {
		return lineage{}, false, nil
	}
	leaf, result, err := s.readFirstLeaf(ctx, p, kv.GetHistory{})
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
	return lineage{leaf, result.Revision, shorten(history.Generation), history.Splits}, leaf.Depth >= p.Depth, nil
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

// Shard describes one of a stream's shards.
type Shard struct {
	ID, ParentID string // the second is empty unless the parent is a shard of the stream
	First, Last  string // sequence numbers; the second is empty while the shard is open
}

// entry is a shard, or a subtree that is not read yet.
type entry struct {
	place shard.Place
	shard *Shard
}

// expand returns the shards from the top of a subtree down to its first leaf, and then the subtrees that follow.
func (s *Stream) expand(ctx context.Context, top shard.Place) ([]entry, error) {
	if !s.reaches(top) {
		return nil, nil
	}
	l, exists, err := s.lineageOf(ctx, top)
	if !exists {
		return nil, err
	}
	var entries []entry
	for depth := top.Depth; depth <= l.leaf.Depth; depth++ {
		if x, ok := s.spanAt(l, depth); ok {
			entries = append(entries, entry{x.place, s.describe(l, x)})
		}
	}
	for _, p := range following(l.leaf, top) {
		entries = append(entries, entry{place: p})
	}
	return entries, nil
}

func (s *Stream) describe(l lineage, x span) *Shard {
	d := &Shard{ID: shardID(s.Stream, x.place), First: x.first().String()}
	if x.closed {
		d.Last = x.final().String()
	}
	if x.place.Depth == 0 {
		return d
	}
	if parent, ok := s.spanAt(l, x.place.Depth-1); ok {
		d.ParentID = shardID(s.Stream, parent.place)
	}
	return d
}

// Shards returns the first shards whose IDs follow after, which may be empty, and whether there are more.
// Its work depends on the limit and on the depth of the splits, and not on the number of shards.
func (s *Stream) Shards(ctx context.Context, after string, limit int) ([]Shard, bool, error) {
	var start shard.Place
	if after != "" {
		var ok bool
		if start, ok = parseShardID(s.Stream, after); !ok {
			return nil, false, apierr.Invalid("Invalid ExclusiveStartShardId. Use the LastEvaluatedShardId of the same stream.")
		}
	}
	entries := []entry{{place: start}}
	for _, p := range following(start, ancestor(start, 0)) {
		entries = append(entries, entry{place: p})
	}
	for root := start.Root + 1; root < s.roots; root++ {
		entries = append(entries, entry{place: shard.Place{Root: root}})
	}
	return s.list(ctx, entries, limit, func(e entry) bool { return e.shard == nil || e.shard.ID > after })
}

// Children is Shards for those with one parent.
func (s *Stream) Children(ctx context.Context, parentID, after string, limit int) ([]Shard, bool, error) {
	parent, err := s.find(ctx, parentID)
	if err != nil || !parent.closed || parent.place.Depth == shard.MaxDepth {
		return nil, false, err
	}
	entries := []entry{{place: parent.place.Child(0)}, {place: parent.place.Child(1)}}
	return s.list(ctx, entries, limit, func(e entry) bool { return e.shard != nil && e.shard.ParentID == parentID && e.shard.ID > after })
}

// list expands the subtrees among the first entries, all at once, until only shards are left there.
func (s *Stream) list(ctx context.Context, entries []entry, limit int, wanted func(entry) bool) (shards []Shard, more bool, _ error) {
	for s.State != schema.StreamEnabling {
		first := entries[:min(len(entries), limit+1)]
		if !slices.ContainsFunc(first, func(e entry) bool { return e.shard == nil }) {
			for _, e := range first[:min(len(first), limit)] {
				shards = append(shards, *e.shard)
			}
			return shards, len(first) > limit, nil
		}
		expanded := make([][]entry, len(first))
		err := s.together(len(first), func(s *Stream, i int) (err error) {
			if expanded[i] = first[i : i+1]; first[i].shard == nil {
				expanded[i], err = s.expand(ctx, first[i].place)
			}
			return err
		})
		if err != nil {
			return nil, false, err
		}
		kept := slices.DeleteFunc(slices.Concat(expanded...), func(e entry) bool { return !wanted(e) })
		entries = append(kept, entries[len(first):]...)
	}
	return nil, false, nil
}

// find returns the shard with an ID.
func (s *Stream) find(ctx context.Context, id string) (span, error) {
	p, ok := parseShardID(s.Stream, id)
	if !ok {
		return span{}, errNoShard
	}
	l, exists, err := s.lineageOf(ctx, p)
	if !exists {
		return span{}, cmp.Or(err, error(errNoShard))
	}
	x, ok := s.spanAt(l, p.Depth)
	if !ok {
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

package stream

import (
	"cmp"
	"context"
	"slices"
	"sort"
	"strings"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
)

// Some consumers ask only for the shards after the highest ID that they know. So a list must never have an ID while
// a lower one can still appear. An ID begins with the time of the split that has made the shard, but each group has its
// own clock, and the leaves are not read at one moment. To make a list:
//
//  1. Read all leaves. If they have no shard from the last list's limit on, that is the list.
//  2. Otherwise, take the second after the newest shard as the limit, and wait until every leaf's agreed time has reached it.
//     If a group's clock is too far behind for that, the call fails, and the consumer repeats it.
//  3. Read all leaves again, and leave out the shards from the limit on. Their parents count as open until the next list.
//
// For example, shard 1 splits at 10.5 s, and the group of shard 0 is 0.8 s behind. Step 2 waits until that group
// has reached 11 s. If shard 0 splits at its 10.1 s meanwhile, step 3 finds its children. Any later split is dated from 11 s on.
//
// The first and the last page of a listing take these steps. The pages between them come from the last list.

// Shard describes one of a stream's shards.
type Shard = store.StreamShard

const (
	// subtreesAtOnce is how many leaves a list reads concurrently.
	subtreesAtOnce = 100
	// datedShardBytes is the memory of a shard while it is listed.
	datedShardBytes = 512
)

// datedShard is a shard with its times, in milliseconds.
type datedShard struct {
	Shard
	created int64
	split   int64 // when its children were created; 0 unless the stream has them
}

// expand returns the shards from the top of a subtree down to its first leaf, and the subtrees that follow.
func (s *Stream) expand(ctx context.Context, top shard.Place) (shards []datedShard, rest []shard.Place, _ error) {
	if !s.reaches(top) {
		return nil, nil, nil
	}
	l, exists, err := s.datedLineageOf(ctx, top)
	if !exists {
		return nil, nil, err
	}
	for depth := top.Depth; depth <= l.leaf.Depth; depth++ {
		if x, ok := s.spanAt(l, depth); ok {
			shards = append(shards, s.describe(l, x))
		}
	}
	return shards, following(l.leaf, top), nil
}

func (s *Stream) describe(l lineage, x span) datedShard {
	depth := x.place.Depth
	d := datedShard{Shard: Shard{ID: s.idAt(l, depth), First: x.first().String()}, created: s.createdAt(l, depth)}
	if x.closed {
		d.Last = x.final().String()
	}
	if depth < l.leaf.Depth && s.reaches(x.place.Child(0)) {
		d.split = s.createdAt(l, depth+1)
	}
	if depth == 0 {
		return d
	}
	if _, ok := s.spanAt(l, depth-1); ok {
		d.ParentID = s.idAt(l, depth-1)
	}
	return d
}

// readAll returns all shards, and the latest of their times. It sets held to their memory.
func (s *Stream) readAll(ctx context.Context, held *memory.Hold) (all []datedShard, newest int64, _ error) {
	var walk leafWalk
	for root := range s.roots {
		walk.subtrees = append(walk.subtrees, shard.Place{Root: root})
	}
	for len(walk.subtrees) > 0 {
		wave := walk.take(subtreesAtOnce)
		most := len(all) // each subtree adds the shards down to its first leaf
		for _, top := range wave {
			most += shard.MaxDepth - top.Depth + 1
		}
		if err := held.Set(most * datedShardBytes); err != nil {
			return nil, 0, err
		}
		shards, rest := make([][]datedShard, len(wave)), make([][]shard.Place, len(wave))
		err := s.together(len(wave), func(s *Stream, i int) (err error) {
			shards[i], rest[i], err = s.expand(ctx, wave[i])
			return err
		})
		all = append(all, slices.Concat(shards...)...)
		if err := cmp.Or(err, held.Set(len(all)*datedShardBytes)); err != nil {
			return nil, 0, err
		}
		walk.subtrees = append(walk.subtrees, slices.Concat(rest...)...)
	}
	for _, d := range all {
		newest = max(newest, d.created)
	}
	return all, newest, nil
}

// newList takes the three steps. No shard can appear before the limit of last any more.
func (s *Stream) newList(ctx context.Context, last *store.ShardList) (*store.ShardList, error) {
	list := &store.ShardList{Of: last.Of, Before: last.Before}
	held := memory.NewHold(ctx)
	defer held.Release()
	all, newest, err := s.readAll(ctx, &held)
	if err == nil && newest >= list.Before {
		second := newest/1000 + 1
		list.Before = 1000 * second
		if err = s.awaitTime(ctx, second); err == nil {
			all, _, err = s.readAll(ctx, &held)
		}
	}
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		if d.split >= list.Before {
			d.Last = ""
		}
		if d.created < list.Before {
			list.Shards = append(list.Shards, d.Shard)
		}
	}
	slices.SortFunc(list.Shards, func(a, b Shard) int { return strings.Compare(a.ID, b.ID) })
	return list, nil
}

// Shards returns the first shards whose IDs follow after, which may be any text, and whether there are more.
func (s *Stream) Shards(ctx context.Context, after string, limit int) ([]Shard, bool, error) {
	if s.State == schema.StreamEnabling {
		return nil, false, nil
	}
	list, of := s.lastList.Load(), s.Name.Label+" "+s.Schema.Version
	if list == nil || list.Of != of {
		list = &store.ShardList{Of: of, Before: s.ShardsCreated() + 1}
	}
	if page, more := pageAfter(list.Shards, after, limit); more && after != "" {
		return page, true, nil
	}
	list, err := s.newList(ctx, list)
	if err != nil {
		return nil, false, err
	}
	s.lastList.Store(list)
	page, more := pageAfter(list.Shards, after, limit)
	return page, more, nil
}

// Children is Shards for those with one parent. It reads only them.
func (s *Stream) Children(ctx context.Context, parentID, after string, limit int) ([]Shard, bool, error) {
	parent, err := s.find(ctx, parentID)
	if err != nil || !parent.closed || parent.place.Depth == shard.MaxDepth {
		return nil, false, err
	}
	var children []Shard
	for half := range 2 {
		shards, _, err := s.expand(ctx, parent.place.Child(half))
		if err != nil {
			return nil, false, err
		}
		if len(shards) > 0 && shards[0].ParentID == parentID {
			children = append(children, shards[0].Shard)
		}
	}
	page, more := pageAfter(children, after, limit)
	return page, more, nil
}

func pageAfter(sorted []Shard, after string, limit int) (page []Shard, more bool) {
	rest := sorted[sort.Search(len(sorted), func(i int) bool { return sorted[i].ID > after }):]
	return rest[:min(len(rest), limit)], len(rest) > limit
}

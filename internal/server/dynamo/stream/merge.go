package stream

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/kv"
)

// A shard that has split keeps no data, so its records are spread over the histories of its leaves. A consumer
// must still get them in order, and a call must not hold a page of every leaf in memory. To read one page:
//
//  1. Ask a wave of leaves for their first changes from the iterator's position. Each says where it has stopped.
//  2. End the page at the earliest stop. A later change may not be the next one, because that leaf has more.
//  3. Merge the changes before that end, and move the end back if the page is over its limits.
//  4. Repeat with the next wave, which is read only up to the end.
//
// For example, one leaf returns the revisions 3 and 4 and stops at 5. Another returns 2 and 9. The page has
// 2, 3 and 4, and the next one begins at 5.

const (
	// pageBytes bounds the stored rows behind one answer, unless that has only one record. DynamoDB has the same limit.
	pageBytes = 1 << 20
	// leavesAtOnce is the size of a wave.
	leavesAtOnce = 32
)

// leafWalk goes through the leaves of a shard in waves. Only a leaf's answer shows which others there are.
type leafWalk struct {
	subtrees []shard.Place // not read yet; the deepest last, which bounds them by leavesAtOnce for each level
}

// take removes the subtrees of a wave of some size, and returns none at the end.
func (w *leafWalk) take(size int) []shard.Place {
	rest := max(len(w.subtrees)-size, 0)
	wave := slices.Clone(w.subtrees[rest:])
	w.subtrees = w.subtrees[:rest]
	return wave
}

// found takes the first leaf of a subtree.
func (w *leafWalk) found(top, leaf shard.Place) error {
	if leaf.Depth < top.Depth {
		return errRestored
	}
	rest := following(leaf, top)
	slices.Reverse(rest)
	w.subtrees = append(w.subtrees, rest...)
	return nil
}

// oldest returns the first position of a shard, from one on, that none of its leaves has compacted.
// It also returns a leaf that has made it move, if one has.
func (s *Stream) oldest(ctx context.Context, x span, from kv.Position) (_ kv.Position, compacted shard.Place, _ error) {
	for walk := (leafWalk{[]shard.Place{x.place}}); len(walk.subtrees) > 0 && from.Revision <= x.last; {
		wave := walk.take(leavesAtOnce)
		leaves, results := make([]shard.Place, len(wave)), make([]kv.Result, len(wave))
		err := s.together(len(wave), func(s *Stream, i int) (err error) {
			leaves[i], results[i], err = s.readFirstLeaf(ctx, wave[i], kv.ChangeLog{Keys: schema.Items, From: from})
			if errors.Is(err, kv.CodeCompacted) {
				return nil
			}
			return err
		})
		for i, leaf := range leaves {
			if err := cmp.Or(err, walk.found(wave[i], leaf)); err != nil {
				return from, compacted, err
			}
			if results[i].Compacted >= from.Revision {
				from = kv.Position{Revision: results[i].Compacted + 1}
				compacted = leaf
			}
		}
	}
	return from, compacted, nil
}

// explainCompaction tells a leaf that has dropped old history from one whose history a restore or a recovery has replaced.
func (s *Stream) explainCompaction(ctx context.Context, leaf shard.Place) error {
	_, _, err := s.lineageOf(ctx, leaf)
	return cmp.Or(err, error(errTrimmed))
}

// page is all changes of a shard's items from one position up to another.
type page struct {
	changes []kv.LoggedChange // in order, and all before end
	end     kv.Position
	limit   int
	held    memory.Hold
}

func positionOf(c kv.LoggedChange) kv.Position { return kv.Position{Revision: c.KV.Mod, Sub: c.Sub} }

// readPage reads at most limit changes. The caller releases the page's memory.
func (s *Stream) readPage(ctx context.Context, x span, from kv.Position, limit int) (*page, error) {
	p := &page{end: kv.Position{Revision: x.last + 1}, limit: limit, held: memory.NewHold(ctx)}
	for walk := (leafWalk{[]shard.Place{x.place}}); len(walk.subtrees) > 0 && comparePositions(from, p.end) < 0; {
		if err := s.readWave(ctx, x, from, &walk, p); err != nil {
			p.held.Release()
			return nil, err
		}
	}
	return p, nil
}

func (s *Stream) readWave(ctx context.Context, x span, from kv.Position, walk *leafWalk, p *page) error {
	wave := walk.take(leavesAtOnce)
	op := kv.ChangeLog{Keys: schema.Items, From: from, To: min(p.end.Revision, x.last), Count: uint16(p.limit), Bytes: uint32(pageBytes / len(wave))}
	leaves, results, held := make([]shard.Place, len(wave)), make([]kv.Result, len(wave)), make([]memory.Hold, len(wave))
	for i := range held {
		held[i] = memory.NewHold(ctx)
		defer held[i].Release()
	}
	err := s.together(len(wave), func(s *Stream, i int) (err error) {
		leaves[i], results[i], err = s.readChanges(ctx, wave[i], op, &held[i])
		if errors.Is(err, kv.CodeCompacted) {
			return s.explainCompaction(ctx, leaves[i])
		}
		return err
	})
	if err != nil {
		return err
	}
	for i, leaf := range leaves {
		if err := walk.found(wave[i], leaf); err != nil {
			return err
		}
		if err := p.add(results[i].Reply.(kv.ChangeLogReply), leaf != x.place); err != nil {
			return err
		}
	}
	return nil
}

// add merges a leaf's reply. If that is one of several, the page copies what it keeps, and so does not pin all their buffers.
func (p *page) add(reply kv.ChangeLogReply, oneOfSeveral bool) error {
	if comparePositions(reply.Next, p.end) < 0 {
		p.end = reply.Next
	}
	for _, c := range reply.Changes {
		if comparePositions(positionOf(c), p.end) >= 0 {
			break
		}
		if oneOfSeveral {
			c = detach(c)
		}
		p.changes = append(p.changes, c)
	}
	slices.SortFunc(p.changes, func(a, b kv.LoggedChange) int { return comparePositions(positionOf(a), positionOf(b)) })
	size := 0
	for i, c := range p.changes {
		tooLarge := i > 0 && size+store.ChangeBytes(c) > pageBytes
		full := i == p.limit || tooLarge
		if full && comparePositions(positionOf(c), p.end) < 0 {
			p.end = positionOf(c)
		}
		if comparePositions(positionOf(c), p.end) >= 0 {
			p.changes = slices.Delete(p.changes, i, len(p.changes))
			break
		}
		size += store.ChangeBytes(c)
	}
	return p.held.Set(size)
}

func detach(c kv.LoggedChange) kv.LoggedChange {
	c.KV.Key = bytes.Clone(c.KV.Key)
	c.KV.Value = bytes.Clone(c.KV.Value)
	if c.Prev != nil {
		c.Prev = &kv.KV{Key: c.KV.Key, Value: bytes.Clone(c.Prev.Value)}
	}
	return c
}

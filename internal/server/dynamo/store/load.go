package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/kv"
)

// A read and a commit for each item would be most of what an import costs. So a load commits many items of a shard
// at once, and expects them to be new:
//
//  1. The first attempt reads only one row of each shard, for its revision. It compares that no item exists, and that none
//     was deleted after that revision (missing.go). Like any optimistic attempt, it counts only if it commits.
//  2. Otherwise the same changes run as a transaction, which reads their items.
//  3. If that is too large or keeps meeting other writers, each half runs by itself.

// LoadItems is how many changes a call of Load should have. They fill two transactions, in which each
// item has two comparisons, and their fence up to two more.
const LoadItems = kv.MaxTxnOps - 2

// Load carries out one or more changes to different items of one table, and is fastest if those are in one shard.
// It is not atomic: after an error, which may be that of an Outcome, any of the changes may have been made.
func (s *Store) Load(ctx context.Context, changes []Change) error {
	first := changes[0]
	g := guard{first.Table, first.Table.fenceFor(first.Row)}
	if err := s.renew(ctx, &g, time.Now().Add(patience)); err != nil { // a missing fence would make all items be read
		return err
	}
	changes = slices.Clone(changes)
	for i := range changes {
		changes[i].Table = g.table
	}
	chunks := slices.Collect(slices.Chunk(changes, max(LoadItems/max(1+len(g.table.Schema.Indexes), 2), 1)))
	return async.Each(len(chunks), len(chunks), func(i int) error {
		if committed, err := s.insert(ctx, chunks[i]); committed || client.Unknown(err) {
			return err
		}
		return s.transactInHalves(ctx, chunks[i])
	})
}

// insert makes one attempt, which commits only if none of the items exists.
func (s *Store) insert(ctx context.Context, changes []Change) (committed bool, _ error) {
	c := commit{store: s}
	for i := range changes {
		if outcome := c.add(changes[i].Ref).apply(&changes[i]); outcome.Err != nil {
			return false, outcome.Err
		}
	}
	if ok, err := c.presumeMissing(ctx); !ok || err != nil {
		return false, err
	}
	s.Pause(BeforeCommit)
	held := memory.NewHold(ctx)
	defer held.Release()
	parts, err := c.parts(true, &held)
	if err != nil {
		return false, err
	}
	return s.transact(ctx, parts...)
}

// presumeMissing takes the place of a read of the items, which are in one table. It reports false if it has found one of
// them, or has met a split, because the revision of one half says nothing about the other.
func (c *commit) presumeMissing(ctx context.Context) (ok bool, _ error) {
	table := c.guards[0].table
	var samples []Ref
	byShard, sampleOf := map[int]int{}, make([]int, len(c.items)) // both have indexes of samples
	for i, it := range c.items {
		shard := table.rows.ShardOf(it.row)
		if _, known := byShard[shard]; !known {
			byShard[shard] = len(samples)
			samples = append(samples, Ref{table, it.row})
		}
		sampleOf[i] = byShard[shard]
	}
	revisions := make([]int64, len(samples))
	noneExists, err := fetch(ctx, samples, client.AnyAge, func(i int, r fetched) (bool, error) {
		revisions[i] = r.at
		return r.pair.Key == nil, nil
	})
	if !noneExists || err != nil {
		return false, err
	}
	for i, it := range c.items {
		if table.rows.ShardOf(it.row) != table.rows.ShardOf(samples[sampleOf[i]].Row) {
			return false, nil
		}
		it.seen = sighting{at: revisions[sampleOf[i]]}
		it.conditions = []kv.Compare{kv.Absent(it.row)}
	}
	return true, nil
}

func (s *Store) transactInHalves(ctx context.Context, changes []Change) error {
	outcomes, err := s.Transact(ctx, changes, nil)
	if err == nil {
		for _, outcome := range outcomes {
			if outcome.Err != nil {
				return outcome.Err
			}
		}
		return nil
	}
	tooManyRoutes := apierr.Is(err, apierr.Validation)
	if len(changes) == 1 || client.Unknown(err) || !fewerMayFit(err) && !tooManyRoutes && !errors.Is(err, errTooSlow) {
		return err
	}
	if err := s.transactInHalves(ctx, changes[:len(changes)/2]); err != nil {
		return err
	}
	return s.transactInHalves(ctx, changes[len(changes)/2:])
}

package store

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// An item and its entries are in different shards. A recovery that loses writes in some shards therefore leaves items without
// entries, and entries without items. A query cannot see that in the shards that it reads, because the loss may be in any other.
// But such a recovery gives each shard a new generation. So:
//
//  1. The table stores the generations at which its indexes were right. Most tables need no such row, because all are 0.
//  2. A reader of an index needs a recent survey of the shards' generations (survey.go), and fails if one has changed.
//  3. A task then stores the new generations, and in the same transaction makes every index CREATING. Each loses its entries,
//     and is built like a new one. The task also surveys by itself now and then.
//
// A restore changes the generations too, but of a state in which the indexes are right. It says so in the schema
// (schema.Table.IndexesVerified). Readers then need no survey, and the task only stores the new generations.
//
// For example, a group is rebuilt without the last write, which has moved an item from "red" to "blue". The item is red again,
// and its only entry is blue. A query for "red" finds that the item's shard has left generation 0, and is refused until the rebuild.

const (
	// generationsTask compares the generations of the shards with the stored ones.
	generationsTask = "generations"
	// surveyPauseTicks is the least time between the surveys of a table whose indexes nobody reads.
	surveyPauseTicks = 60
)

// checkGenerations fails if a recovery may have left an index of the table incomplete.
func (s *Store) checkGenerations(ctx context.Context, t *Table, index string) error {
	if t.Schema.IndexesVerified() {
		return nil
	}
	v, err := s.awaitSurvey(ctx, t)
	if err != nil || !v.changed {
		return err
	}
	s.tasks.request(t.stored)
	return schema.RebuildingError(index)
}

// generationsAreDue reports whether a visit should start the task. It looks at
// all keys of the gateway, because the one that has found a change may be read-only.
func (s *Store) generationsAreDue(t *Table) bool {
	if t.Schema.IndexesVerified() {
		return true
	}
	if len(t.Schema.Indexes) == 0 {
		return false
	}
	last := t.surveys.latest(t.Schema)
	if last == nil || last.changed || time.Since(last.ended) > surveyPauseTicks*s.Tick {
		return true
	}
	return slices.ContainsFunc(s.tasks.peers, func(peer *Store) bool {
		known := peer.cached(t.stored)
		if known == nil {
			return false
		}
		v := known.surveys.latest(t.Schema)
		return v != nil && v.changed
	})
}

// followGenerations is the task.
func (s *Store) followGenerations(ctx context.Context, stored string) error {
	t, err := s.refresh(ctx, stored)
	if err != nil || t.Schema.Deleting {
		return err
	}
	last := t.surveys.latest(t.Schema)
	if knownChange := last != nil && last.changed; knownChange || t.Schema.IndexesVerified() { // a survey would be wasted
		if err := s.mayTakeOver(ctx, t); err != nil {
			return err
		}
	}
	outdated, err := s.storeGenerations(ctx, t)
	if outdated && err == nil {
		s.tasks.request(stored)
	}
	return err
}

// storeGenerations surveys a table, and takes step 3 if that is needed. It reports whether it was, and so whether t is outdated.
func (s *Store) storeGenerations(ctx context.Context, t *Table) (outdated bool, _ error) {
	v, last := &survey{version: t.Schema.Version}, t.surveys.latest(t.Schema)
	restored := t.Schema.IndexesVerified()
	if restored {
		last = nil
	}
	if s.runSurvey(ctx, t, v, last); v.err != nil {
		return false, v.err
	}
	t.surveys.note(v)
	if !v.changed && !restored {
		return false, nil
	}
	if v.unanswered != nil { // a rebuild needs that shard too
		return false, v.unanswered
	}
	next := t.Schema.Clone()
	next.SetIndexesVerified(false)
	writes := []kv.Op{putCut(schema.IndexGenerationsRow, v.generations)}
	if !restored {
		next.RebuildIndexes()
		_, positionRow := schema.Task(indexTask) // it may be at the end of an earlier build of the same index
		writes = append(writes, kv.Put{Key: positionRow, Value: mustJSON(position{})})
	}
	record := t.replacement(next)
	record.Then = append(record.Then, writes...)
	done, err := s.transact(ctx, t.rows.Part(record))
	if done {
		v = new(*v)
		v.changed = false
		t.surveys.note(v)
	}
	if done && !restored {
		s.Log.Warn("a shard of a DynamoDB table may have lost writes in a recovery, so its indexes are rebuilt", "table", t.stored)
	}
	return true, err
}

// beforeBuild precedes the build of an index. A table without indexes is not surveyed, so an earlier
// recovery would otherwise be found only once the index is active.
func (k *task) beforeBuild(ctx context.Context) error {
	outdated, err := k.store.storeGenerations(ctx, k.table)
	if outdated {
		return cmp.Or(err, errStartOver)
	}
	return err
}

package etcdmigrate

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

const (
	// roundTime is for how long a round starts to copy further shards. It is far below the default history of an hour.
	roundTime = 5 * time.Minute
	// shardsAtOnce bounds the shards that are read concurrently, each with a page of up to 2 MiB.
	shardsAtOnce = 32
)

// tableMirror copies all shards of a table as of one moment, into one bucket each.
//
// The replicas keep no moment for a reader, and a large table takes longer to copy than its history lasts.
// So the mirror works in rounds:
//
//  1. It takes the present moment.
//  2. It brings the shards that it already has to that moment, by their changes.
//  3. It copies further shards at that moment, for five minutes.
//
// It ends after a round in which every shard has reached the moment. A small table thus takes one round. In a
// copy of three hours, the first shard is brought forward 35 times, and the result is the table at the last round.
//
// A shard whose history is compacted all the same is read at its present instead (see mirror), and one that has
// split is replaced by its children. Either takes another round.
type tableMirror struct {
	db        *database
	keys      kv.Interval
	open      func(keyspace string) shardReader
	roundTime time.Duration
	copies    map[string]*shardCopy // by keyspace
}

// shardReader is the part of a shard's client that a tableMirror uses.
type shardReader interface {
	reader
	// lateChanges yields the changes that a moment has, although they follow its revision.
	lateChanges(ctx context.Context, keys kv.Interval, m client.Moment, yield func([]kv.Event) error) error
	// generation returns kv.HistoryReply.Generation.
	generation(ctx context.Context) (int64, error)
}

// shardCopy is one shard in a tableMirror.
type shardCopy struct {
	mirror
	shard shardReader
	began int64 // the revision of its first round; 0 before that
	exact bool  // it is at the moment of the last round
	void  bool  // the shard has split or was restored, so the copy is of no use
}

// fill ends once the buckets hold the last moment that present has returned.
func (t *tableMirror) fill(ctx context.Context, present func() (map[string]client.Moment, error)) error {
	for idle, most := 0, 0; idle < maxCatchUps; idle++ {
		moments, err := present()
		if err != nil {
			return err
		}
		if done, err := t.round(ctx, moments); done || err != nil {
			return err
		}
		if len(t.copies) > most {
			idle, most = 0, len(t.copies)
		}
	}
	return errCompactedTooFast
}

func (t *tableMirror) round(ctx context.Context, moments map[string]client.Moment) (done bool, _ error) {
	if err := t.discard(func(keyspace string) bool { return t.copies[keyspace].void || moments[keyspace].Revision == 0 }); err != nil {
		return false, err
	}
	old, began := slices.Sorted(maps.Keys(t.copies)), time.Now()
	if err := async.Each(len(old), shardsAtOnce, func(i int) error { return t.copies[old[i]].reach(ctx, moments[old[i]]) }); err != nil {
		return false, err
	}
	end := time.Now().Add(max(t.roundTime, time.Since(began))) // at least half of a round's time goes to new shards
	missing := slices.DeleteFunc(slices.Sorted(maps.Keys(moments)), func(keyspace string) bool { return t.copies[keyspace] != nil })
	added := make([]*shardCopy, len(missing))
	err := async.Each(len(missing), shardsAtOnce, func(i int) error {
		if i > 0 && !time.Now().Before(end) {
			return nil
		}
		source := t.open(missing[i])
		added[i] = &shardCopy{mirror: mirror{source: source, keys: t.keys, db: t.db, bucket: []byte(missing[i])}, shard: source}
		return added[i].reach(ctx, moments[missing[i]])
	})
	for i, c := range added {
		if c != nil {
			t.copies[missing[i]] = c
		}
	}
	inexact := slices.ContainsFunc(slices.Collect(maps.Values(t.copies)), func(c *shardCopy) bool { return !c.exact })
	return len(t.copies) == len(moments) && !inexact, err
}

func (t *tableMirror) discard(useless func(keyspace string) bool) error {
	for keyspace, c := range t.copies {
		if !useless(keyspace) {
			continue
		}
		if err := t.db.update(0, func(tx *bbolt.Tx) error { return tx.DeleteBucket(c.bucket) }); err != nil {
			return err
		}
		delete(t.copies, keyspace)
	}
	return nil
}

// reach brings the copy to a moment or, if that is compacted meanwhile, to a later revision.
func (c *shardCopy) reach(ctx context.Context, m client.Moment) (err error) {
	if c.began == 0 {
		c.began = m.Revision
		if err = c.createBucket(); err == nil {
			err = c.scanAt(ctx, m)
		}
	} else if err = c.replayTo(ctx, m); errors.Is(err, kv.CodeCompacted) {
		err = c.scanAt(ctx, m)
	}
	if errors.Is(err, kv.CodeSplit) {
		c.void, err = true, nil
	}
	c.exact = !c.void && c.oldest == m.Revision && c.newest == m.Revision
	return err
}

func (c *shardCopy) replayTo(ctx context.Context, m client.Moment) error {
	c.newest = max(c.newest, m.Revision)
	if err := c.replay(ctx); err != nil || m.Before == 0 {
		return err
	}
	return c.shard.lateChanges(ctx, c.keys, m, c.apply) // the next replay repeats them
}

// scanAt needs no history before the moment. It would miss the keys that a restore has brought back with their old revisions.
func (c *shardCopy) scanAt(ctx context.Context, m client.Moment) error {
	first := c.newest == 0
	c.at = m
	err := c.refresh(ctx)
	interrupted := c.at != m
	c.at = client.Moment{}
	if err == nil {
		err = c.catchUp(ctx)
	}
	if undisturbed := first && !interrupted; err != nil || undisturbed {
		return err
	}
	generation, err := c.shard.generation(ctx)
	c.void = generation > c.began
	return err
}

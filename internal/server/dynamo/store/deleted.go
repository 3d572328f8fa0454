package store

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

// A stream outlives its table, and its records are the history of the table's shards. So the deletion of a table with
// a stream keeps the shards, and copies nothing. After the schema has its mark, any gateway takes these steps:
//
//  1. It clears the fences, which stops all writers, and stores the end of the stream.
//  2. It marks each shard, and waits until no gateway reads items with an unmarked schema (recheck.go).
//  3. It unlinks the Tagma table, which frees its name. Consumers find it among the unlinked tables of that name.
//  4. When the last stream has been disabled for StreamRetention, a round of Maintain purges the shards.
//
// A restore of a table replaces all shards under its name, and so ends the streams of deleted ones too.

// maxDeleted bounds the deleted tables of one name that keep their streams. A further one makes the oldest expire
// early.
const maxDeleted = maxStreams

var errNoSpaceForStream = apierr.Invalid("There is no space to keep the table's stream after its deletion. " +
	"Free space or raise the quota. To delete the table together with its unread records, use `tagma table delete`.")

// hasRecords reports whether a table has a stream with records that a consumer may not have read.
func hasRecords(t *schema.Table) bool {
	return slices.ContainsFunc(t.Streams, func(s schema.Stream) bool {
		return s.State != schema.StreamEnabling && s.State != schema.StreamExpired
	})
}

// unlink takes the steps 1 to 3 for a marked table that hasRecords.
func (s *Store) unlink(ctx context.Context, t *Table) error {
	ended, err := s.endStreams(ctx, t)
	if err != nil {
		return err
	}
	if !ended.Deleting || !hasRecords(ended) { // it was restored or recovered; the next attempt sees what is left
		return ErrConflict
	}
	if err := t.rows.ControlPlane().HoldHistory(ctx, deletedPeriod); err != nil {
		return err
	}
	if !async.Sleep(ctx, s.untilRechecked(ended)) {
		return ctx.Err()
	}
	s.forget(t.stored, client.ErrNoTable)
	s.Pause(InDrop)
	return s.client.ControlPlane().Unlink(ctx, t.rows, time.UnixMilli(ended.LatestStream().Ended).Add(StreamRetention))
}

// endStreams is step 1, and returns the schema after it. No reader can pass the end, because no write follows it.
func (s *Store) endStreams(ctx context.Context, t *Table) (*schema.Table, error) {
	for retry := newRetries(); t.Schema.Deleting && t.Schema.RecordsWrites(); {
		if err := clearFences(ctx, t); err != nil {
			return nil, err
		}
		next := t.Schema.Clone()
		var writes []kv.Op
		var err error
		if latest := next.LatestStream(); latest.State == schema.StreamEnabling {
			latest.State = schema.StreamExpired
		} else if writes, err = s.storeEnd(ctx, t, latest); err != nil {
			return nil, err
		}
		record := t.replacement(next)
		record.Then = append(record.Then, writes...)
		stored, err := s.transact(ctx, t.rows.Part(record))
		if err == nil && !stored {
			err = retry.wait(ctx)
		}
		if err != nil {
			return nil, err
		}
		if t, err = readSchema(ctx, t.handle); err != nil {
			return nil, err
		}
	}
	return t.Schema, nil
}

// deletedTables caches the deleted tables that consumers are reading.
type deletedTables struct {
	mu     sync.Mutex
	byName map[string][]*Table // by stored name; none is empty, and each has at most maxDeleted
}

// deletedCacheAge is how long a deleted table stays cached without a reader, if another one has readers.
const deletedCacheAge = time.Minute

func (d *deletedTables) get(stored string) []*Table {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.byName[stored]
}

func (d *deletedTables) set(stored string, tables []*Table) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.byName == nil {
		d.byName = map[string][]*Table{}
	}
	d.byName[stored] = tables
	maps.DeleteFunc(d.byName, func(_ string, tables []*Table) bool {
		return len(tables) == 0 || time.Since(tables[0].asked) > deletedCacheAge
	})
}

// openDeleted reads the deleted tables of a name that still have their shards.
func (s *Store) openDeleted(ctx context.Context, stored string) ([]*Table, error) {
	unlinked, err := s.client.ControlPlane().UnlinkedAs(ctx, stored, maxDeleted)
	if err != nil {
		return nil, err
	}
	known, tables := s.deleted.get(stored), make([]*Table, len(unlinked))
	err = async.Each(len(unlinked), maxDeleted, func(i int) error {
		h := &handle{stored: stored, rows: unlinked[i].Rows}
		if at := slices.IndexFunc(known, func(t *Table) bool { return t.id() == h.id() }); at >= 0 {
			h = known[at].handle
		}
		t, err := readSchema(ctx, h)
		if errors.Is(err, client.ErrNoTable) || errors.Is(err, kv.CodeNoShard) { // a purge or a restore has taken the shards
			return nil
		}
		if err == nil && t.Schema.Deleting { // otherwise it was restored
			tables[i] = t
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	tables = slices.DeleteFunc(tables, func(t *Table) bool { return t == nil })
	s.deleted.set(stored, tables)
	return tables, nil
}

// purgeSuffix follows a stored name in a round, for the visit that takes step 4. No name has a slash.
const purgeSuffix = "/purge"

// expired returns those of some unlinked tables that are due at a time, or are beyond maxDeleted.
func expired(unlinked []client.UnlinkedTable, now time.Time) (due []client.UnlinkedTable) {
	for i, u := range unlinked {
		if !now.Before(u.Until) || i >= maxDeleted && unlinked[i-maxDeleted].Name == u.Name {
			due = append(due, u)
		}
	}
	return due
}

// purgeVisits returns those that a round should have. This computer's clock only decides when to look.
func (s *Store) purgeVisits(ctx context.Context) (visits []string, _ error) {
	unlinked, err := s.client.ControlPlane().Unlinked(ctx, "")
	for _, u := range expired(unlinked, time.Now()) {
		visits = append(visits, u.Name+purgeSuffix)
	}
	return visits, err
}

// purge takes step 4 for the deleted tables of a name.
func (s *Store) purge(ctx context.Context, visit string) error {
	stored := strings.TrimSuffix(visit, purgeSuffix)
	home, err := s.home(stored)
	if err != nil {
		return err
	}
	now, err := home.Client.Now(ctx)
	if err != nil {
		return err
	}
	unlinked, err := s.client.ControlPlane().Unlinked(ctx, stored)
	if err != nil {
		return err
	}
	for _, u := range expired(unlinked, now) {
		if err := s.client.ControlPlane().Purge(ctx, u); err != nil {
			return err
		}
		if now.Before(u.Until) {
			s.Counts.EvictedStreams.Add(1)
			s.Log.Warn("a DynamoDB table was deleted so often that the oldest stream of its name has expired early",
				"table", stored, "limit", maxDeleted)
		}
	}
	return nil
}

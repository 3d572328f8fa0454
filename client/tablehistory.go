package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/kv"
)

// KeepForever is the period of a history that is never compacted by itself.
const KeepForever time.Duration = math.MaxInt64

// ErrStreamHistory is within the Error of a call that would discard history that a table's stream needs.
var ErrStreamHistory = errors.New("the table's stream needs that history")

// TableHistory says for how long a table that grows keeps old revisions. Its shards keep the longer of
// the two periods, and at most about a minute more.
type TableHistory struct {
	Period time.Duration // the table's own; if it is 0, the cluster's setting table-history applies
	Stream time.Duration // what the table's DynamoDB stream needs; 0 without a stream
	// Uneven reports that the shards differ, because a change was interrupted or is under way.
	// Each period is then the shortest that any shard has stored.
	Uneven bool
}

// History reads the periods from all shards.
func (t *Table) History(ctx context.Context) (TableHistory, error) {
	var mu sync.Mutex
	var found []TableHistory
	errs := t.readShards(func() { found = nil }, func(c *Client) error {
		h, err := shardHistory(ctx, c)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			found = append(found, h)
		}
		return err
	})
	if err := cmp.Or(errs...); err != nil {
		return TableHistory{}, t.explain(ctx, err)
	}
	least := found[0]
	for _, h := range found[1:] {
		least.Period = shorterPeriod(least.Period, h.Period)
		least.Stream = shorterPeriod(least.Stream, h.Stream)
		least.Uneven = least.Uneven || h != found[0]
	}
	return least, nil
}

// DefaultHistory returns the period of tables that have none of their own, by the newest policy that the client knows.
func (p ControlPlane) DefaultHistory() time.Duration {
	return cmp.Or(time.Duration(p.Client.conn.Router.Policy().History())*time.Millisecond, KeepForever)
}

// shorterPeriod ignores a period that is not set.
func shorterPeriod(a, b time.Duration) time.Duration { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func shardHistory(ctx context.Context, c *Client) (TableHistory, error) {
	reply, _, err := execute[kv.RetentionReply](c.soon(ctx), c, kv.GetRetention{})
	return TableHistory{Period: periodOf(reply.Millis), Stream: periodOf(reply.StreamMillis)}, err
}

func periodOf(millis int64) time.Duration {
	if millis == kv.AllHistory {
		return KeepForever
	}
	return time.Duration(millis) * time.Millisecond
}

// SetHistory sets for how long the table keeps old revisions: from a second to ten years, or [KeepForever].
// With 0, it follows the cluster's setting table-history again. The history counts towards quotas, and a shorter
// period frees space at once. A table with a stream keeps at least the stream's period, whatever its own is.
//
// It needs a table that grows, the admin right and, if the table has users, the root role. A permanent
// table stores the period, and keeps all history. It works at the quota. If it is interrupted, repeat it.
func (t *Table) SetHistory(ctx context.Context, period time.Duration) error {
	return t.storePeriod(ctx, period, false)
}

// HoldHistory makes a table keep at least so much history for its stream, whatever its own period and the cluster's
// setting are. A period of 0 ends that. It works at the quota, and can be repeated.
func (x TableControl) HoldHistory(ctx context.Context, period time.Duration) error {
	return x.table.asStreamOwner().storePeriod(ctx, period, true)
}

func periodMillis(period time.Duration) (int64, error) {
	if period == KeepForever {
		return kv.AllHistory, nil
	}
	if period != 0 && (period < periodOf(kv.MinHistory) || period > periodOf(kv.MaxHistory)) {
		return 0, tableError(ErrTableArgument, "choose a period from 1s to 87600h", "a table cannot keep its history for %v", period)
	}
	return (period + time.Millisecond - 1).Milliseconds(), nil
}

func (t *Table) storePeriod(ctx context.Context, period time.Duration, stream bool) error {
	millis, err := periodMillis(period)
	if err != nil {
		return err
	}
	if !t.Grows() {
		upgrade := catalog.Command("upgrade", string(t.home.conn.Name))
		return tableError(ErrTableArgument, "run `"+upgrade+"` first", "table %q is fixed, and so keeps all history until you compact it", t.name) //quoted: by Command
	}
	return t.explain(ctx, partialFailure(t.eachShard(func(c *Client) error {
		_, err := c.Execute(c.soon(ctx), kv.SetRetention{Millis: millis, Stream: stream})
		return err
	})))
}

// streamNeeds takes the keyspace of the table's home or of any of its shards.
func streamNeeds(keyspace string, h TableHistory) error {
	_, table, _ := catalog.TableOf(keyspace)
	const next = "wait for that history to expire, or discard all records, read or not, with `tagma table compact NAME --keep 0 --yes`"
	return tableError(ErrStreamHistory, next, "table %q has a stream, whose consumers may need the last %v of its history", table, h.Stream)
}

// Compact discards the history of each shard, except for its newest keep revisions.
// With a keep of 0, a shard whose newest revision has deleted keys first skips one, to free their space.
// The shards of a table that grows also compact themselves; see [Table.SetHistory].
// A table that has a stream refuses with [ErrStreamHistory].
func (t *Table) Compact(ctx context.Context, keep int64) error {
	h, err := t.History(ctx)
	if _, refused := errors.AsType[kv.Code](err); err != nil && !refused { // a refusal is the compaction's to report
		return err
	}
	if h.Stream != 0 {
		return streamNeeds(string(t.home.conn.Name), h)
	}
	return compactTable(ctx, t, keep)
}

// TrimStream is Table.Compact with 0, also for a table that has a stream.
func (x TableControl) TrimStream(ctx context.Context) error {
	return compactTable(ctx, x.table.asStreamOwner(), 0)
}

func compactTable(ctx context.Context, t *Table, keep int64) error {
	if err := t.home.ControlPlane().RequireErase(ctx); err != nil { // a shard with nothing to compact would not refuse
		return t.explain(ctx, err)
	}
	return t.explain(ctx, partialFailure(t.eachShard(func(c *Client) error { return compactAllBut(ctx, c, keep) })))
}

// OldestCursor returns the earliest position at which a table can be read, and from which it can be watched.
func (x TableControl) OldestCursor(ctx context.Context) (string, error) {
	t := x.table
	var mu sync.Mutex
	at := shardRevisions{}
	errs := t.readShards(func() { clear(at) }, func(c *Client) error {
		result, err := c.Execute(c.soon(ctx), kv.Changes{From: kv.Position{Revision: 1}}) // it asks for no change
		if err = except(err, kv.CodeCompacted); err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		at[c.part.node] = max(result.Compacted, 1)
		return nil
	})
	if err := cmp.Or(errs...); err != nil {
		return "", t.explain(ctx, err)
	}
	return t.cursorAt(at), nil
}

package store

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/internal/base/shardwalk"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/dynamo/apierr"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/kv"
)

const (
	// restFactor is how much longer a sweep rests than it took to read a page. A Store's sweeps thus read for a tenth of the time.
	restFactor = 9
)

// sweep is a task that reads rows again and again, to delete those that have expired, or to count them.
type sweep struct {
	name       string
	rows       kv.Interval
	pauseTicks time.Duration // between the end of a pass and the next, at least
	wanted     func(*Store, *Table) bool
	take       func(k *task, ctx context.Context, rows []kv.KV, now time.Time) error
}

var (
	expiredItems  = sweep{"ttl", schema.Items, 30, func(_ *Store, t *Table) bool { return t.Schema.TTL != "" }, (*task).deleteItems}
	expiredTokens = sweep{"tokens", schema.Tokens, 600, func(*Store, *Table) bool { return true }, (*task).deleteTokens}
)

// pause returns the time between the end of a task's last pass and its next.
func (w sweep) pause(k *task) time.Duration {
	return max(w.pauseTicks, k.position.Counted.pauseTicks()) * k.store.Tick
}

// sweepTimes has the times before which the sweeps of a table are known not to be due, so that a visit need not read their positions.
type sweepTimes struct {
	mu     sync.Mutex
	byName map[string]time.Time

	recordCauses atomic.Bool // see Table.recordsCauses
}

func (t *sweepTimes) postpone(w sweep, d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byName == nil {
		t.byName = map[string]time.Time{}
	}
	t.byName[w.name] = time.Now().Add(d)
}

func (t *sweepTimes) mayBeDue(w sweep) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !time.Now().Before(t.byName[w.name])
}

// sweep finishes a pass over a table, if one is due.
func (s *Store) sweep(ctx context.Context, stored string, w sweep) error {
	k, err := s.openTask(ctx, stored, w.name)
	if err != nil {
		return err
	}
	now, err := s.now(ctx, k.table)
	if err != nil {
		return err
	}
	// A time far in the future comes from a wrong clock.
	last := time.UnixMilli(max(k.position.Ended, 1000*k.table.Schema.Created))
	pause := w.pause(k)
	if rested := now.Sub(last).Abs(); k.position.Walk == nil && rested < pause {
		k.table.sweeps.postpone(w, pause-rested)
		return nil
	}
	for w.wanted(s, k.table) {
		if err := k.sweepPage(ctx, w); err != nil {
			return err
		}
		if k.position.Walk == nil {
			k.table.sweeps.postpone(w, w.pause(k))
			if k.position.Counted != nil {
				s.forgetDescribed(stored)
			}
			return nil
		}
		if k.table, err = s.reload(ctx, k.table.handle); err != nil {
			return err
		}
	}
	return nil
}

// sweepPage also works in a table that is full, where it can store neither its lock nor its position.
func (k *task) sweepPage(ctx context.Context, w sweep) error {
	ctx, release := withScope(ctx)
	defer release()
	rows, next, err := k.pacedPage(ctx, w.rows)
	if err != nil {
		return err
	}
	now, err := k.store.now(ctx, k.table)
	if err != nil {
		return err
	}
	if err := w.take(k, ctx, rows, now); err != nil {
		return err
	}
	k.position = position{Walk: next, Counting: k.position.Counting, Counted: k.position.Counted}
	if next == nil {
		k.position = position{Ended: now.UnixMilli(), Counted: k.position.Counting}
	}
	if err := unlessFull(k.save(ctx)); err != nil {
		return err
	}
	k.store.Pause(AfterSweep)
	if next != nil && len(rows) < taskRows && sizeOf(rows) < taskBytes { // many shards with few rows must not cause a burst of reads
		async.Sleep(ctx, k.store.Tick)
		return ctx.Err()
	}
	return nil
}

func unlessFull(err error) error {
	if errors.Is(err, client.ErrNoSpace) {
		return nil
	}
	return err
}

// pacedPage waits for the Store's turn to sweep, and takes the lock and a page. The rest that follows runs beside the page's deletes.
func (k *task) pacedPage(ctx context.Context, keys kv.Interval) ([]kv.KV, *shardwalk.Position, error) {
	select {
	case k.store.tasks.sweeping <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	var rest time.Duration
	defer func() { time.AfterFunc(rest, func() { <-k.store.tasks.sweeping }) }()
	if err := unlessFull(k.lock(ctx)); err != nil {
		return nil, nil, err
	}
	began := time.Now()
	rows, next, err := k.page(ctx, keys, false)
	rest = min(restFactor*time.Since(began), lockTicks*k.store.Tick/2)
	return rows, next, err
}

// deleteItems deletes through the path of all writes, so that the entries go too, and an item stays if it was renewed meanwhile.
func (k *task) deleteItems(ctx context.Context, rows []kv.KV, now time.Time) error {
	remove := func(s *schema.Table, item attr.Map) (attr.Map, error) {
		if s.HasExpired(item, now) {
			return nil, nil
		}
		return nil, ErrUnchanged
	}
	expire := func(i int) error {
		ctx, release := withScope(ctx)
		defer release()
		held := memory.NewHold(ctx)
		item, err := k.store.decodeOrSkip(k.table, &held, rows[i])
		if err != nil {
			return err
		}
		if _, stays := remove(k.table.Schema, item); stays != nil {
			return nil
		}
		held.Release() // the write reads the item again
		change := Change{Ref: Ref{k.table, rows[i].Key}, Apply: remove}
		if change.Expiry, err = k.table.recordsCauses(ctx, change.Row); err != nil {
			return err
		}
		outcome, err := k.store.Write(ctx, change)
		if outcome.Written {
			k.store.Counts.Expired.Add(1)
		} else if errors.Is(err, ErrConflict) || errors.Is(err, kv.CodeMalformed) { // the next pass has it again; see recordsCauses
			return nil
		}
		return err
	}
	const atOnce = 64
	err := async.Each(len(rows), atOnce, expire)
	if apierr.LacksMemory(err) { // large items may fit one at a time
		return async.Each(len(rows), 1, expire)
	}
	return err
}

// recordsCauses reports whether a row's tombstone can say that its TTL had passed. It stops asking once one
// of the table's shards can. Any other then refuses such a delete as malformed, until the upgrade reaches its group.
func (t *Table) recordsCauses(ctx context.Context, row []byte) (bool, error) {
	if t.sweeps.recordCauses.Load() {
		return true, nil
	}
	route, err := t.rows.Route(kv.Key(row))
	if err != nil {
		return false, err
	}
	result, err := route.Execute(ctx, kv.GetLimits{})
	limits, _ := result.Reply.(kv.Limits)
	records := protocol.Has(limits.Protocol, protocol.Writers)
	if records {
		t.sweeps.recordCauses.Store(true)
	}
	return records, err
}

// deleteTokens leaves a whole chunk to the next pass if one of its tokens was used again meanwhile.
func (k *task) deleteTokens(ctx context.Context, rows []kv.KV, now time.Time) error {
	return k.inChunks(rows, deletesAtOnce, func(chunk []kv.KV) error {
		var op kv.Txn
		for _, pair := range chunk {
			if !tokenIsLive(pair.Value, now) {
				op.Compares, op.Then = append(op.Compares, kv.ModIs(pair.Key, pair.Mod)), append(op.Then, kv.DeleteRange{Interval: kv.Key(pair.Key)})
			}
		}
		if op.Then == nil {
			return nil
		}
		_, err := k.store.transact(ctx, k.table.rows.Part(op))
		return err
	})
}

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/kv"
)

// TimeReason says why a time was refused.
type TimeReason uint8

// The values of TimeReason.
const (
	TimeTooOld     TimeReason = iota + 1 // it is before the first write, the history, the upgrade to protocol version 8, a deletion or a restore
	TimeNotReached                       // the group's clock has not reached it
	TimeAmbiguous                        // writes from then may be lost, or the group's time stood still
)

// TimeError is within the Error of a time that does not resolve to a revision.
type TimeError struct {
	Reason TimeReason
	Oldest time.Time // the oldest time that works; zero if none does yet
	Next   time.Time // the first that works after the refused one; zero if none is known
}

// Error gives the reason.
func (e *TimeError) Error() string {
	switch e.Reason {
	case TimeNotReached:
		return "the cluster's clock has not reached that time"
	case TimeAmbiguous:
		return "a restore, a recovery or a clock that was set back has made that time ambiguous"
	}
	return "that time is before the history, which begins with a keyspace's first write or a table's creation, " +
		"or at the last compaction, deletion or restore, or at the upgrade to protocol version 8"
}

// MomentAt returns the keyspace as it was at a time. That has all writes that are dated before that second, and
// none from it or later. It waits for the transactions across keyspaces that were committing then, and for up to a
// second until the group's clock has reached the time.
//
// A time that does not resolve gives a [TimeError], and so does one before the keyspace's first write or,
// for a route, before its table's creation.
func (c *Client) MomentAt(ctx context.Context, at time.Time) (m Moment, _ error) {
	r := timeResolver{table: c.part.table, each: c.ownShard, patience: clockPatience}
	found, err := r.resolve(ctx, at)
	for _, only := range found.revisions {
		m = Moment{Revision: only, Before: found.before, Whole: found.whole}
	}
	return m, err
}

// RevisionAt returns the Revision of [Client.MomentAt]. Read at that revision, or watch from the next.
// It may lack a transaction across keyspaces that was committing at that time, and which other keyspaces have.
func (c *Client) RevisionAt(ctx context.Context, at time.Time) (revision int64, err error) {
	m, err := c.MomentAt(ctx, at)
	return m.Revision, err
}

// CursorAt is [Client.MomentAt] for the shards that hold some keys. It returns a cursor for [Table.List],
// [Table.Page] and [Table.Watch] of those keys. A read at it has all of each transaction or none of it,
// unless the time is before the upgrade to protocol version 9.
func (t *Table) CursorAt(ctx context.Context, keys kv.Interval, at time.Time) (string, error) {
	m, err := t.ControlPlane().MomentAt(ctx, keys, at)
	if err != nil {
		return "", err
	}
	return m.Cursor, nil
}

// MomentAt is [Table.CursorAt] with the details.
func (x TableControl) MomentAt(ctx context.Context, keys kv.Interval, at time.Time) (*TableMoment, error) {
	t := x.table
	r := timeResolver{table: t, each: t.shardsOf(keys), patience: clockPatience}
	found, err := r.resolve(ctx, at)
	if err != nil {
		return nil, t.explain(ctx, err)
	}
	return t.newMoment(found.revisions, found.before, found.whole || len(found.revisions) == 1), nil
}

// shardReader is Table.readShards for some of the shards.
type shardReader func(discard func(), do func(*Client) error) error

// ownShard is the shardReader of a keyspace or a route.
func (c *Client) ownShard(_ func(), do func(*Client) error) error {
	_, err := follow(c, func(c *Client) (struct{}, error) { return struct{}{}, do(c) })
	return err
}

func (t *Table) shardsOf(keys kv.Interval) shardReader {
	if t.layout.inOneRoute(keys) {
		return t.route(keys.Key).ownShard
	}
	return func(discard func(), do func(*Client) error) error { return cmp.Or(t.readShards(discard, do)...) }
}

// timeResolver resolves one time in one or more keyspaces.
type timeResolver struct {
	table    *Table // nil for a keyspace
	each     shardReader
	patience time.Duration // how far a group's agreed time may be before the time, for which it then waits
	anyAge   bool          // a time before the table's creation is not refused
	reached  sync.Map      // the groups before protocol version 9 whose clocks have reached the time
}

const (
	// clockPatience allows for a primary that dates its batches early by the time bound.
	clockPatience = time.Second
	// minClockWait is the least pause between two ordered reads of a clock.
	minClockWait = 20 * time.Millisecond
)

// resolution is what the keyspaces say about a second. The times are the latest of theirs, and 0 if one has none.
type resolution struct {
	revisions    shardRevisions // a keyspace that is no shard is under nil
	before       int64          // the second, or 0 if a group is before protocol version 9
	oldest, next int64
	early        bool // a group has not reached the second
	whole        bool // see Moment.Whole
}

func (r *timeResolver) resolve(ctx context.Context, at time.Time) (none resolution, _ error) {
	second := max(at.Unix(), 1)
	found, err := r.ask(ctx, second, true)
	switch {
	case err != nil:
		return none, err
	case found.next == second && !found.early:
		return found, nil
	}
	e := &TimeError{Reason: TimeAmbiguous}
	if e.Oldest, err = r.firstCommon(ctx, found.oldest); err != nil {
		return none, err
	}
	switch {
	case found.early:
		e.Reason = TimeNotReached
	case e.Oldest.IsZero() || second < e.Oldest.Unix():
		e.Reason, e.Next = TimeTooOld, e.Oldest
	default:
		if e.Next, err = r.firstCommon(ctx, found.next); err != nil {
			return none, err
		}
	}
	return none, &Error{Outcome: OutcomeNotDone, Err: e, Cause: fmt.Sprintf("cannot read at %s: %v", formatTime(at), e), Next: e.advice()}
}

// ask joins the answers of all keyspaces. Unless final is set, only their oldest and next times count.
func (r *timeResolver) ask(ctx context.Context, second int64, final bool) (found resolution, _ error) {
	var mu sync.Mutex
	reset := func() {
		found = resolution{revisions: shardRevisions{}, before: second, oldest: 1, next: 1, whole: true}
	}
	reset()
	err := r.each(reset, func(c *Client) error {
		a, err := r.askOne(ctx, c, kv.GetHistory{At: second, Revisions: []int64{firstWrite}, Final: final})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		if r.table == nil { // a shard may be first written long after its table was created
			found.beginAt(secondAfter(firstWrite, a.present, a.HistoryReply))
		}
		if a.Final == nil {
			found.before = 0
		}
		found.whole = found.whole && a.Final != nil && a.Final.Whole
		found.revisions[c.part.node], found.early = cmp.Or(a.Revision, a.present), found.early || a.early
		found.oldest, found.next = laterSecond(found.oldest, a.Oldest), laterSecond(found.next, a.Next)
		return nil
	})
	if err != nil || r.table == nil || r.anyAge {
		return found, err
	}
	first, err := r.table.firstSecond(ctx)
	found.beginAt(first)
	return found, err
}

// timeAnswer is what one keyspace says about a second.
type timeAnswer struct {
	kv.HistoryReply
	present int64 // revision
	early   bool  // its group has not reached the second
}

func (r *timeResolver) askOne(ctx context.Context, c *Client, op kv.GetHistory) (a timeAnswer, err error) {
	if op.Final {
		if a, err = r.awaitFinal(ctx, c, op); !errors.Is(err, kv.CodeMalformed) {
			return a, err
		}
		// The group is not upgraded. Its present revision is right only once the second has begun.
		reached, err := r.hasReached(ctx, c, op.At)
		if err != nil {
			return a, err
		}
		a.early, op.Final = !reached, false
	}
	a.HistoryReply, a.present, err = execute[kv.HistoryReply](ctx, c, op)
	return a, err
}

// awaitFinal repeats a read until the group's agreed time has reached its second. Only an ordered one advances that in an idle group.
func (r *timeResolver) awaitFinal(ctx context.Context, c *Client, op kv.GetHistory) (a timeAnswer, _ error) {
	raw, err := c.encode(ctx, op)
	if err != nil {
		return a, err
	}
	var giveUp time.Time
	for call := (&conn.Call{Op: raw, Read: true, Exact: r.table == nil}); ; call = (&conn.Call{Op: raw, Transient: true}) {
		ordered := !call.Read
		a.HistoryReply, a.present, err = replyOf[kv.HistoryReply](c.result(c.soon(ctx), call))
		if err != nil || a.Final == nil || a.Final.EarlyMillis == 0 {
			return a, unfinishedRead(err, op.At)
		}
		if !ordered {
			continue
		}
		giveUp = cmp.Or(giveUp, time.Now().Add(r.patience+clockPatience))
		if a.Final.EarlyMillis > r.patience.Milliseconds() || time.Now().After(giveUp) {
			a.early = true
			return a, nil
		}
		if !async.Sleep(ctx, max(time.Duration(a.Final.EarlyMillis)*time.Millisecond, minClockWait)) {
			return a, tableError(ctx.Err(), "try again", "cancelled before the cluster's clock had reached %s", formatTime(time.Unix(op.At, 0)))
		}
	}
}

// unfinishedRead makes the error of an ordered read definite, because that changes nothing.
func unfinishedRead(err error, second int64) error {
	if !Unknown(err) {
		return err
	}
	cause, _ := advice.Split(err)
	return tableError(errors.Unwrap(err), "try again, or name an earlier time; see `tagma status`",
		"cannot read at %s: %s", formatTime(time.Unix(second, 0)), cause)
}

// beginAt refuses the times before a second, or all times for 0.
func (found *resolution) beginAt(second int64) {
	found.oldest, found.next = laterSecond(found.oldest, second), laterSecond(found.next, second)
}

// firstWrite is the revision of a keyspace's first change.
const firstWrite = conn.EmptyRevision + 1

// secondAfter returns the first second at which a keyspace had a revision, or 0 if it has not reached that. dated answers
// a GetHistory of that revision. One without a timestamp is older than any time that resolves, so it gives 1.
func secondAfter(revision, present int64, dated kv.HistoryReply) int64 {
	switch {
	case present < revision:
		return 0
	case len(dated.Seconds) == 0:
		return 1
	}
	return dated.Seconds[0] + 1
}

// firstSecond returns the first second at which the table existed, or 0 if there is none yet. The shards would answer
// an earlier one with no keys. The home dates the table's descriptor, and the deletion of an earlier table has compacted it.
func (t *Table) firstSecond(ctx context.Context) (int64, error) {
	descriptor, _, err := t.home.Get(ctx, descriptorKey.Key)
	if err != nil {
		return 0, err
	}
	created := descriptor.Create
	home, present, err := execute[kv.HistoryReply](ctx, t.home, kv.GetHistory{Revisions: []int64{created}})
	first := secondAfter(created, present, home)
	if err != nil || home.Compacted == 0 {
		return first, err
	}
	return laterSecond(first, home.Oldest), nil
}

// laterSecond returns the later of two seconds, of which 0 is never.
func laterSecond(a, b int64) int64 {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// hasReached asks the clocks of the hosts, because a group before protocol version 9 does not tell its agreed time.
func (r *timeResolver) hasReached(ctx context.Context, c *Client, second int64) (bool, error) {
	if _, err := c.currentRevision(ctx); err != nil { // this finds the present members
		return false, err
	}
	group := c.conn.Members().Config.Group
	if known, ok := r.reached.Load(group); ok {
		return known.(bool), nil
	}
	now, err := c.medianClock(ctx)
	if err != nil {
		return false, err
	}
	r.reached.Store(group, now.Unix() >= second)
	return now.Unix() >= second, nil
}

// commonRounds bounds firstCommon, because compactions keep moving its answer.
const commonRounds = 4

// firstCommon returns the first time from a second on that works in all keyspaces. One's first may be ambiguous in another.
func (r *timeResolver) firstCommon(ctx context.Context, second int64) (time.Time, error) {
	for round, last := 0, int64(0); round < commonRounds && second != 0 && second != last; round++ {
		found, err := r.ask(ctx, second, false)
		if err != nil {
			return time.Time{}, err
		}
		last, second = second, found.next
	}
	if second == 0 {
		return time.Time{}, nil
	}
	return time.Unix(second, 0), nil
}

func (e *TimeError) advice() string {
	oldest := "the oldest time that works is " + formatTime(e.Oldest)
	switch {
	case e.Oldest.IsZero():
		return "no time works until the next write; any earlier data is only in backups"
	case e.Reason == TimeTooOld:
		return oldest + "; any earlier data is only in backups"
	case e.Reason == TimeNotReached:
		return "name an earlier time; " + oldest
	case e.Next.IsZero():
		return oldest
	}
	return "the next time that works is " + formatTime(e.Next) + ", and " + oldest
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

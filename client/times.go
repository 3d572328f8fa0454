package client

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tagma-db/tagma/client/internal/conn"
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

// RevisionAt returns the revision that the keyspace had at a time. It has all writes from before
// that second, and none from it or later, by the group's clock. Read at that revision, or watch from the next.
//
// A time that does not resolve gives a [TimeError], and so does one before the keyspace's first write or,
// for a route, before its table's creation.
func (c *Client) RevisionAt(ctx context.Context, at time.Time) (revision int64, err error) {
	r := timeResolver{table: c.part.table, each: func(_ func(), do func(*Client) error) (err error) {
		_, err = follow(c, func(c *Client) (struct{}, error) { return struct{}{}, do(c) })
		return err
	}}
	revisions, err := r.resolve(ctx, at)
	for _, only := range revisions {
		revision = only
	}
	return revision, err
}

// CursorAt is [Client.RevisionAt] for the shards that hold some keys. It returns a cursor for [Table.List],
// [Table.Page] and [Table.Watch] of those keys. Each shard is taken by itself, so a transaction
// across shards that was committing at that time can appear in part.
func (t *Table) CursorAt(ctx context.Context, keys kv.Interval, at time.Time) (string, error) {
	r := timeResolver{table: t, each: func(discard func(), do func(*Client) error) (err error) {
		if !t.layout.inOneRoute(keys) {
			return cmp.Or(t.readShards(discard, do)...)
		}
		_, err = follow(t.route(keys.Key), func(c *Client) (struct{}, error) { return struct{}{}, do(c) })
		return err
	}}
	revisions, err := r.resolve(ctx, at)
	if err != nil {
		return "", t.explain(ctx, err)
	}
	return t.cursorAt(revisions), nil
}

// timeResolver resolves one time in one or more keyspaces.
type timeResolver struct {
	table   *Table                                             // nil for a keyspace
	each    func(discard func(), do func(*Client) error) error // like Table.readShards
	reached sync.Map                                           // the groups whose clocks have reached the time
}

// resolution is what the keyspaces say about a second. The times are the latest of theirs, and 0 if one has none.
type resolution struct {
	revisions    shardRevisions // a keyspace that is no shard is under nil
	oldest, next int64
	early        bool // a group has not reached the second
}

func (r *timeResolver) resolve(ctx context.Context, at time.Time) (shardRevisions, error) {
	second := max(at.Unix(), 1)
	found, err := r.ask(ctx, second, true)
	switch {
	case err != nil:
		return nil, err
	case found.next == second && !found.early:
		return found.revisions, nil
	}
	e := &TimeError{Reason: TimeAmbiguous}
	if e.Oldest, err = r.firstCommon(ctx, found.oldest); err != nil {
		return nil, err
	}
	switch {
	case found.early:
		e.Reason = TimeNotReached
	case e.Oldest.IsZero() || second < e.Oldest.Unix():
		e.Reason, e.Next = TimeTooOld, e.Oldest
	default:
		if e.Next, err = r.firstCommon(ctx, found.next); err != nil {
			return nil, err
		}
	}
	return nil, &Error{Outcome: OutcomeNotDone, Err: e, Cause: fmt.Sprintf("cannot read at %s: %v", formatTime(at), e), Next: e.advice()}
}

// ask reads the clocks first, because the present revision is right only once the second has begun.
func (r *timeResolver) ask(ctx context.Context, second int64, checkClocks bool) (found resolution, _ error) {
	var mu sync.Mutex
	reset := func() { found = resolution{revisions: shardRevisions{}, oldest: 1, next: 1} }
	reset()
	err := r.each(reset, func(c *Client) (err error) {
		reached := true
		if checkClocks {
			if reached, err = r.hasReached(ctx, c, second); err != nil {
				return err
			}
		}
		reply, present, err := execute[kv.HistoryReply](ctx, c, kv.GetHistory{At: second, Revisions: []int64{firstWrite}})
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		if r.table == nil { // a shard may be first written long after its table was created
			found.beginAt(secondAfter(firstWrite, present, reply))
		}
		found.revisions[c.part.node], found.early = cmp.Or(reply.Revision, present), found.early || !reached
		found.oldest, found.next = laterSecond(found.oldest, reply.Oldest), laterSecond(found.next, reply.Next)
		return nil
	})
	if err != nil || r.table == nil {
		return found, err
	}
	first, err := r.table.firstSecond(ctx)
	found.beginAt(first)
	return found, err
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

package client

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// Moment is a keyspace as it was when a second began. To read it, copy Revision and Before into a [kv.Range].
// To watch what follows, set [WatchOptions].From to Revision+1, and Since to Before.
type Moment struct {
	Revision int64
	// Before is that second, since 1970. It is 0 if the keyspace's group is not upgraded to protocol version 9.
	Before int64
	// Whole says that the Moments of this second have all of each transaction across keyspaces or none of it,
	// provided that they all say so. It is false for a time before the upgrade to protocol version 9.
	Whole bool
}

// Has reports whether a change belongs to the moment's state. The event must have been read with its writer.
func (m Moment) Has(e *kv.Event) bool {
	datedBefore := e.Writer != nil && e.Writer.Second < m.Before
	return e.KV.Mod <= m.Revision || datedBefore
}

// TableMoment is a [Moment] in each of the shards that hold some keys.
type TableMoment struct {
	Cursor string
	// Whole says that it has all of each transaction or none of it.
	Whole bool

	revisions shardRevisions
	entries   tableCursor
	before    int64
}

func (t *Table) newMoment(at shardRevisions, before int64, whole bool) *TableMoment {
	entries := t.entriesAt(at)
	return &TableMoment{Cursor: entries.encode(t.layout.ID) + timeSuffix(before), Whole: whole, revisions: at, entries: entries, before: before}
}

// Of returns the moment of one of those shards, or of a descendant. Its Revision is 0 for any other place.
func (m *TableMoment) Of(p shard.Place) Moment {
	return Moment{Revision: max(m.entries.next(p)-1, 0), Before: m.before, Whole: m.Whole}
}

// Shards returns the moments by the keyspaces of their shards.
func (m *TableMoment) Shards() map[string]Moment {
	shards := make(map[string]Moment, len(m.revisions))
	for n, revision := range m.revisions {
		shards[n.keyspace] = Moment{Revision: revision, Before: m.before, Whole: m.Whole}
	}
	return shards
}

const (
	// presentPatience is how long Present waits for a group whose clock is behind the others.
	presentPatience = twophase.Window*time.Millisecond + time.Second
	// presentAttempts bounds the seconds that Present tries, each of which a compaction may take away.
	presentAttempts = 3
)

// Present returns a moment that has every write that was acknowledged before the call. Unlike [Table.Snapshot],
// it holds no writer up, needs only the right to read the keys, and gives each shard the client's timeout.
//
// It reads the revisions of all shards twice. If they have changed, it resolves the second that follows the
// latest write. That fails before the upgrade to protocol version 9, and while a group's clock stands still.
// It then takes a snapshot if mayPause is set, and otherwise returns a moment that is not Whole.
func (x TableControl) Present(ctx context.Context, keys kv.Interval, mayPause bool) (*TableMoment, error) {
	t := x.table
	r := timeResolver{table: t, each: t.shardsOf(keys), patience: presentPatience, anyAge: true}
	first, _, err := r.settled(ctx, keys, false)
	if err != nil {
		return nil, t.explain(ctx, err)
	}
	second, next, err := r.settled(ctx, keys, true)
	if err != nil {
		return nil, t.explain(ctx, err)
	}
	if len(second) == 1 || maps.Equal(first, second) { // see stableRevisions
		return t.newMoment(second, 0, true), nil
	}
	if m, err := r.firstWhole(ctx, next); m != nil || err != nil {
		return m, t.explain(ctx, err)
	}
	if !mayPause {
		return t.newMoment(second, 0, false), nil
	}
	pausing, stop := context.WithTimeout(ctx, max(t.home.conn.Router.Timeout, snapshotTimeout))
	defer stop()
	snapshot, err := t.Snapshot(pausing)
	if err != nil {
		return nil, err
	}
	return t.newMoment(snapshot.revisions, 0, true), nil
}

// AwaitTime waits until the agreed time of all shards has reached a second, so that none can date anything earlier.
// It fails if the clock of a group is more than about ten seconds behind.
func (x TableControl) AwaitTime(ctx context.Context, second int64) error {
	t := x.table
	r := timeResolver{table: t, each: t.shardsOf(kv.Interval{Key: []byte{0}, End: []byte{0}}), patience: presentPatience, anyAge: true}
	found, err := r.ask(ctx, second, true)
	if err == nil && found.early {
		return Refuse("try again, and check the nodes' clocks with `tagma doctor`",
			"the clock of a group with a shard of table %q is too far behind", t.name)
	}
	return t.explain(ctx, err)
}

// settled returns revisions that have every acknowledged write to some keys. If dated is set, it also returns a second after those writes.
func (r *timeResolver) settled(ctx context.Context, keys kv.Interval, dated bool) (at shardRevisions, next int64, _ error) {
	var mu sync.Mutex
	at = shardRevisions{}
	err := r.each(func() { clear(at) }, func(c *Client) error {
		revision, err := c.settledRevision(ctx, keys)
		after := int64(1)
		if err == nil && dated {
			after, err = c.secondAfter(ctx, revision)
		}
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		at[c.part.node], next = revision, max(next, after)
		return nil
	})
	return at, next, err
}

// secondAfter returns a second that is later than every change up to a revision.
func (c *Client) secondAfter(ctx context.Context, revision int64) (int64, error) {
	op, err := c.encode(ctx, kv.GetHistory{Revisions: []int64{revision}})
	if err != nil {
		return 0, err
	}
	reply, _, err := replyOf[kv.HistoryReply](c.read(c.soon(ctx), op, false))
	if err != nil || len(reply.Seconds) == 0 {
		return 0, err
	}
	return max(reply.Seconds[0]+1, reply.Oldest), nil // the second of a compacted revision is before Oldest
}

// firstWhole returns the table at a second or a later one, or nil if it finds none that is Whole.
func (r *timeResolver) firstWhole(ctx context.Context, second int64) (*TableMoment, error) {
	for range presentAttempts {
		found, err := r.resolve(ctx, time.Unix(second, 0))
		switch refusal, refused := errors.AsType[*TimeError](err); {
		case refused && refusal.Next.IsZero():
			return nil, nil
		case refused:
			second = refusal.Next.Unix()
		case err != nil || found.before == 0:
			return nil, err
		case found.whole:
			return r.table.newMoment(found.revisions, found.before, true), nil
		default: // a transaction from before the upgrade has just ended
			second++
		}
	}
	return nil, nil
}

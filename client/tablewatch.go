package client

import (
	"cmp"
	"context"
	"iter"
	"sync"

	"github.com/tagma-db/tagma/internal/base/memory"
	"github.com/tagma-db/tagma/kv"
)

// TableWatchOptions are the settings of [Table.Watch]. Across routes, From can only be 0,
// or 1 for the whole history.
type TableWatchOptions struct {
	WatchOptions
	Cursor string // resume after the TableRevision, read or Snapshot that gave it; overrides From
	// Progress also yields items without events: one at the start, and whenever changes
	// to other keys advance the cursor, which keeps it ahead of compaction.
	Progress bool
	// Follower, if not nil, takes the place of the watch's own subscriptions. A server uses it to let many watches share theirs.
	Follower ShardFollower
}

// ShardFollower gets the changes of single shards for a watch of a table.
type ShardFollower interface {
	// FollowShard is like shard.FollowOf with the watch's keys and PrevKV. It is called for all shards at once, and must
	// end with the error that the client of the shard gives, by which the watch learns of a split.
	FollowShard(ctx context.Context, keyspace string, shard *Client, from int64, yield func(list []Revision, upTo int64) error) error
}

// TableRevision is one revision of one shard.
type TableRevision struct {
	Revision
	Shard  int    // its number in Table.Keyspaces
	Cursor string // the position of the watch in all shards; it takes a few bytes for each
}

// Watch is [Client.Watch] for a table. It reports each change once, and those of one
// route in order, however often shards split. There is no order between shards.
// After a compaction or a restore, it may end with [ErrStaleCursor].
func (t *Table) Watch(ctx context.Context, keys kv.Interval, o TableWatchOptions) iter.Seq2[TableRevision, error] {
	if o.Cursor != "" {
		o.Cursor, o.Since = cutTime(o.Cursor)
	}
	start, shards, startErr := t.watchStart(ctx, keys, o)
	return func(yield func(TableRevision, error) bool) {
		if startErr != nil {
			yield(TableRevision{}, t.explain(ctx, startErr))
			return
		}
		following, cancel := context.WithCancelCause(ctx)
		w := tableWatch{table: t, selection: Selection{Keys: keys, PrevKV: o.PrevKV, since: o.Since}, progress: o.Progress, shared: o.Follower, resumes: o.From > 0 || o.Cursor != "",
			changes: make(chan shardRevision), turns: make(chan struct{}, watchPages), fail: cancel}
		defer w.followers.Wait()
		defer cancel(nil)
		for _, n := range shards {
			w.followers.Go(func() { w.follow(following, n, start.next(n.Place)) })
		}
		for r, cursor := (TableRevision{}), newWatchCursor(t.layout.ID, start); ; {
			if len(r.Events) > 0 || o.Progress {
				if r.Cursor = cursor.String() + timeSuffix(o.Since); !yield(r, nil) {
					return
				}
			}
			select {
			case change := <-w.changes:
				r = TableRevision{Revision: change.Revision, Shard: change.node.number}
				cursor.set(change.node.Place, change.Number+1)
			case <-following.Done():
				yield(TableRevision{}, cmp.Or(ctx.Err(), t.explainPosition(ctx, context.Cause(following), true)))
				return
			}
		}
	}
}

// watchPages bounds the shards whose changes a watch is reading or holding at once.
const watchPages = 32

// shardWindow bounds the events that each shard's subscription may push ahead of the caller. A larger
// revision is read, within watchPages.
const shardWindow = 256 << 10

// shardBoundBytes limits either end of the range of a shard's subscription, which then takes about 2 KiB of a replica's memory.
const shardBoundBytes = 128

// tableWatch collects the changes of a table's shards.
type tableWatch struct {
	table     *Table
	selection Selection
	progress  bool
	resumes   bool
	shared    ShardFollower // may be nil
	changes   chan shardRevision
	turns     chan struct{} // see watchPages
	fail      context.CancelCauseFunc
	followers sync.WaitGroup // they use the caller's keys, so they must end before the watch does
}

type shardRevision struct {
	Revision
	node *shardNode
}

// follow sends a shard's changes, and then has its children go on at the first revision that it has not sent.
func (w *tableWatch) follow(ctx context.Context, n *shardNode, from int64) {
	err := w.followShard(ctx, n, from, func(list []Revision, upTo int64) error {
		for _, r := range withProgress(list, upTo) {
			select {
			case w.changes <- shardRevision{r, n}:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		from = upTo + 1
		return nil
	})
	if !isSplit(err) {
		w.fail(err)
		return
	}
	table, keys := &n.tree.table, w.selection.Keys
	for _, child := range n.children.Load() {
		if !table.InOneRoute(keys.Key, keys.End) || child.Covers(table.Locate(keys.Key)) {
			w.followers.Go(func() { w.follow(ctx, child, from) })
		}
	}
}

// followShard returns errSplit only once the shard's children are known.
func (w *tableWatch) followShard(ctx context.Context, n *shardNode, from int64, yield func([]Revision, int64) error) error {
	c := w.table.home.shardClient(w.table, n, withHeader)
	held, selection := memory.NewHold(ctx), w.selection
	defer held.Release()
	selection.Received = held.Add
	f := follower{c: c, selection: selection, from: from, window: shardWindow, turns: w.turns, table: true, everyRise: w.progress, resumes: w.resumes}
	f.yield = func(list []Revision, upTo int64) error {
		defer held.Release()
		return yield(list, upTo)
	}
	if w.shared == nil {
		return f.run(ctx)
	}
	if err := f.skipEarlier(ctx); err != nil {
		return err
	}
	err := w.shared.FollowShard(ctx, n.keyspace, c, f.from, yield)
	if isSplit(err) && n.children.Load() == nil { // the client of another Table has met the split
		_, err = c.currentRevision(ctx)
	}
	return cmp.Or(err, error(errShardGone))
}

// watchStart returns the shards that hold the keys, and their first revisions to report.
func (t *Table) watchStart(ctx context.Context, keys kv.Interval, o TableWatchOptions) (start tableCursor, shards []*shardNode, _ error) {
	invalid := t.foreignCursor()
	given, single := newCursor(t.layout.Shards, o.From), t.layout.inOneRoute(keys)
	switch {
	case len(keys.Key) == 0 && len(keys.End) == 0:
		return nil, nil, refusedBy(kv.CodeEmptyKey)
	case o.Cursor != "":
		if given = t.layout.decodeCursor(o.Cursor); given == nil {
			return nil, nil, invalid
		}
	case o.From > 1 && !single:
		return nil, nil, t.layout.crossRoute("each shard has its own revisions, so a watch across routes resumes from a cursor, not from revision %d", o.From)
	}
	var mu sync.Mutex
	start = newCursor(t.layout.Shards, 0)
	add := func(c *Client) (kv.Result, error) {
		now, err := c.Execute(c.soon(ctx), kv.Access{Do: kv.AccessCheck, Permission: kv.Permission{Interval: keys, Read: true}})
		from := given.next(c.part.node.Place)
		switch {
		case err != nil:
			return now, err
		case o.Cursor != "" && (from <= 0 || from > now.Revision+1): // it would skip the changes up to there
			return now, invalid
		case from <= 0:
			from = now.Revision + 1
		}
		mu.Lock()
		defer mu.Unlock()
		start, shards = start.with(c.part.node.Place, from), append(shards, c.part.node)
		return now, nil
	}
	if single {
		_, err := follow(t.route(keys.Key), add)
		return start, shards, err
	}
	err := cmp.Or(t.readShards(func() { start, shards = newCursor(t.layout.Shards, 0), nil }, func(c *Client) error {
		_, err := add(c)
		return err
	})...)
	return start, shards, err
}

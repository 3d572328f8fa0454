package client

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/kv"
)

// TableWatchOptions are the settings of [Table.Watch]. Across routes, From can only be 0,
// or 1 for the whole history.
type TableWatchOptions struct {
	WatchOptions
	Cursor string // resume after the TableRevision that had it; overrides From
	// Progress also yields items without events: one at the start, and whenever changes
	// to other keys advance the cursor, which keeps it ahead of compaction.
	Progress bool
}

// TableRevision is one revision of one shard.
type TableRevision struct {
	Revision
	Shard  int
	Cursor string // the position of the watch in all shards
}

// Watch is [Client.Watch] for a table. It reports each change once, and those of one
// shard in order. There is no order between shards.
func (t *Table) Watch(ctx context.Context, keys kv.Interval, o TableWatchOptions) iter.Seq2[TableRevision, error] {
	start, startErr := t.watchStart(ctx, keys, o)
	return func(yield func(TableRevision, error) bool) {
		if startErr != nil {
			yield(TableRevision{}, t.explain(ctx, startErr))
			return
		}
		following, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		changes := make(chan TableRevision)
		for shard, from := range start {
			if from > 0 {
				go func() { cancel(t.follow(following, shard, from, Selection{Keys: keys, PrevKV: o.PrevKV}, changes)) }()
			}
		}
		var r TableRevision
		for next := slices.Clone(start); ; next[r.Shard] = r.Number + 1 {
			if len(r.Events) > 0 || o.Progress {
				if r.Cursor = t.layout.encodeCursor(next); !yield(r, nil) {
					return
				}
			}
			select {
			case r = <-changes:
			case <-following.Done():
				yield(TableRevision{}, cmp.Or(ctx.Err(), t.explain(ctx, context.Cause(following))))
				return
			}
		}
	}
}

func (t *Table) follow(ctx context.Context, shard int, from int64, s Selection, changes chan<- TableRevision) error {
	return t.shards[shard].FollowOf(ctx, from, s, func(list []Revision, upTo int64) error {
		if len(list) == 0 || list[len(list)-1].Number < upTo {
			list = append(list, Revision{Number: upTo})
		}
		for _, r := range list {
			select {
			case changes <- TableRevision{Revision: r, Shard: shard}:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
}

// watchStart returns the first revision to report by shard, and 0 for shards without the keys.
func (t *Table) watchStart(ctx context.Context, keys kv.Interval, o TableWatchOptions) ([]int64, error) {
	invalid := tableError(ErrTableArgument, "read the keys again and start a new watch", "the cursor is not from a watch of these keys in table %q", t.name)
	start, single := slices.Repeat([]int64{o.From}, len(t.shards)), t.layout.inOneRoute(keys)
	switch {
	case len(keys.Key) == 0 && len(keys.End) == 0:
		return nil, refusedBy(kv.CodeEmptyKey)
	case o.Cursor != "":
		if start = t.layout.decodeCursor(o.Cursor); start == nil {
			return nil, invalid
		}
	case o.From > 1 && !single:
		return nil, t.layout.crossRoute("each shard has its own revisions, so a watch across routes resumes from a cursor, not from revision %d", o.From)
	}
	return start, cmp.Or(eachShard(t.shards, func(i int, c *Client) error {
		if single && i != t.ShardOf(keys.Key) {
			start[i] = 0
			return nil
		} else if start[i] <= 0 && o.Cursor != "" {
			return invalid
		}
		now, err := c.Execute(c.Soon(ctx), kv.Access{Do: kv.AccessCheck, Permission: kv.Permission{Interval: keys, Read: true}})
		if start[i] <= 0 {
			start[i] = now.Revision + 1
		}
		return err
	})...)
}

// encodeCursor joins the table's ID and each shard's next revision with dots.
func (d *descriptor) encodeCursor(next []int64) string {
	text := []byte(d.ID)
	for _, revision := range next {
		text = strconv.AppendInt(append(text, '.'), revision, 10)
	}
	return string(text)
}

// decodeCursor returns nil unless the text is a cursor of this table.
func (d *descriptor) decodeCursor(text string) (next []int64) {
	parts := strings.SplitN(text, ".", d.Shards+1)
	if len(parts) != d.Shards+1 || parts[0] != d.ID {
		return nil
	}
	for _, part := range parts[1:] {
		revision, err := strconv.ParseUint(part, 10, 62)
		if err != nil {
			return nil
		}
		next = append(next, int64(revision))
	}
	return next
}

package client

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/kv"
)

// ErrStaleCursor is within the Error of a watch or a read that cannot go on from its position in
// a table: the history was compacted, the table was restored or recovered, or the cursor is not for
// these keys. Discard what was read, call [Table.List] without a cursor, and watch from the new one.
var ErrStaleCursor = errors.New("the cursor is no longer valid")

// TablePage is a page of a table's keys.
type TablePage struct {
	kv.RangeReply
	Revision int64 // as Table.Range reports it
	// Cursor is the position at which the page was read. A watch of these keys from it reports
	// exactly the changes that the page lacks.
	Cursor string
}

// List is [Table.Pages] that also returns a cursor: a [Table.Watch] of the same keys from it reports
// exactly the changes that the pages lack. Unless cursor is empty, it reads the keys as they were
// at that cursor, which may come from another read, a snapshot or a watch.
func (t *Table) List(ctx context.Context, op kv.Range, cursor string, yield func(page kv.RangeReply, revision int64) error) (string, error) {
	return t.readAt(ctx, op, cursor, func(route *Client, op kv.Range) (revision int64, _ error) {
		err := route.Pages(ctx, op, func(page kv.RangeReply, at int64) error {
			revision = at
			return yield(page, at)
		})
		return revision, err
	}, func(op kv.Range, given tableCursor) (shardRevisions, error) {
		at, err := t.scanRevisions(ctx, op, given)
		if err != nil {
			return nil, err
		}
		return at, t.scan(ctx, op, at, yield)
	})
}

// Page is [Table.List] for one page in ascending or descending key order. If it has More, go on
// at its Next as [kv.RangeReply] describes, and pass its Cursor, so that all pages show the same state.
func (t *Table) Page(ctx context.Context, op kv.Range, cursor string) (page TablePage, err error) {
	if op.SortBy != kv.TargetKey {
		return page, tableError(ErrTableArgument, "sort by key, or use Table.List", "only keys in key order can be read a page at a time")
	}
	op.Part = false
	page.Cursor, err = t.readAt(ctx, op, cursor, func(route *Client, op kv.Range) (_ int64, err error) {
		page.RangeReply, page.Revision, err = route.Range(ctx, op)
		return page.Revision, err
	}, func(op kv.Range, given tableCursor) (at shardRevisions, err error) {
		page.RangeReply, at, err = t.mergedPage(ctx, op, given, 0)
		return at, err
	})
	return page, err
}

// Cursor returns the snapshot's position. A [Table.Watch] from it reports exactly the changes that
// the snapshot lacks, and [Table.List] and [Table.Page] read the snapshot with it, also in another process.
func (s *Snapshot) Cursor() string { return s.table.cursorAt(s.revisions) }

// readAt reads within a route or across routes, at a cursor or else at the present, and returns the read's cursor.
func (t *Table) readAt(ctx context.Context, op kv.Range, cursor string,
	within func(*Client, kv.Range) (int64, error), across func(kv.Range, tableCursor) (shardRevisions, error)) (_ string, err error) {
	entries, before := cutTime(cursor)
	given := t.layout.decodeCursor(entries)
	if given != nil {
		op.Before = before
	}
	var at shardRevisions
	switch {
	case cursor != "" && op.Revision > 0:
		return "", tableError(ErrTableArgument, "leave one of them out", "a read cannot have both a cursor and a revision")
	case cursor != "" && given == nil:
		return "", t.foreignCursor()
	case t.layout.inOneRoute(op.Interval):
		at, err = t.readRouteAt(ctx, op, given, within)
	default:
		at, err = across(op, given)
	}
	switch {
	case err != nil && op.Revision > 0:
		return "", t.explain(ctx, err)
	case err != nil:
		return "", t.explainPosition(ctx, err, given != nil)
	case given != nil:
		return cursor, nil
	}
	return t.cursorAt(at), nil
}

func (t *Table) readRouteAt(ctx context.Context, op kv.Range, given tableCursor, read func(*Client, kv.Range) (int64, error)) (_ shardRevisions, err error) {
	route := t.route(op.Key)
	if given != nil {
		if op.Revision, err = follow(route, func(c *Client) (int64, error) { return given.revisionOf(ctx, c) }); err != nil {
			return nil, err
		}
	}
	revision, err := read(route, op)
	if op.Revision > 0 {
		revision = op.Revision
	}
	// The route's shard is now the one that answered, or a descendant, which has that revision too [I19].
	return shardRevisions{t.tree.Load().leaf(route.part.point): revision}, err
}

// revisionOf returns the last revision of a shard that lies before the cursor.
func (c tableCursor) revisionOf(ctx context.Context, holder *Client) (int64, error) {
	if next := c.next(holder.part.node.Place); next > 0 {
		return max(next-1, 1), nil // revision 1 has no keys
	}
	if _, err := holder.currentRevision(ctx); err != nil { // the cursor may know of a split that the client does not
		return 0, err
	}
	return 0, holder.part.table.foreignCursor()
}

// cursorAt returns the cursor that follows some shards' revisions.
func (t *Table) cursorAt(at shardRevisions) string { return t.entriesAt(at).encode(t.layout.ID) }

func (t *Table) entriesAt(at shardRevisions) tableCursor {
	c := newCursor(t.layout.Shards, 0)
	for n, revision := range at {
		c = c.with(n.Place, revision+1)
	}
	return c
}

func (t *Table) foreignCursor() error {
	return staleCursor(ErrTableArgument, "the cursor is not from a read or a watch of these keys in table %q, or the table was restored since", t.name)
}

// explainPosition is explain that also says when a read or a watch must start afresh. Without an
// earlier position, a missing shard is not the fault of one, and keeps its own advice.
func (t *Table) explainPosition(ctx context.Context, err error, resumed bool) error {
	switch {
	case errors.Is(err, kv.CodeCompacted):
		return staleCursor(err, "the needed history of table %q has been compacted, or the table was restored", t.name)
	case resumed && (errors.Is(err, ErrRolledBack) || errors.Is(err, kv.CodeNoShard) || errors.Is(err, kv.CodeFutureRevision)):
		return staleCursor(err, "table %q was restored or recovered, and may have lost changes", t.name)
	}
	return t.explain(ctx, err)
}

func staleCursor(err error, cause string, args ...any) error {
	return advice.Wrap(errors.Join(err, ErrStaleCursor), "discard the keys, read them again with Table.List, and watch from its cursor", cause, args...)
}

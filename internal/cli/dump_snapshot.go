package cli

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

// pagesFunc is Snapshot.Pages.
type pagesFunc func(ctx context.Context, op kv.Range, yield func(kv.RangeReply, int64) error) error

// dumpTable writes some keys of a table as of one moment. Unless consistent is set, that may have a part of a transaction.
func (a dumper) dumpTable(ctx context.Context, c *client.Client, t *client.Table, keys kv.Interval, consistent, printCursor bool) error {
	present := func(ctx context.Context) (*client.TableMoment, error) { return presentMoment(ctx, t, keys, consistent) }
	source := etcdmigrate.TableSource{Client: c, Table: t, Name: string(a.table), User: a.user, Keys: keys, Present: present}
	out := bufio.NewWriterSize(a.out, 1<<16)
	cursor, err := etcdmigrate.Scratch{}.TablePages(ctx, source, a.pageWriter(ctx, out))
	if errors.Is(err, etcdmigrate.ErrScratch) { // nothing is written yet
		err = a.dumpSnapshot(ctx, func(ctx context.Context, op kv.Range, yield func(kv.RangeReply, int64) error) error {
			m, err := present(ctx)
			if err == nil {
				cursor, err = t.List(ctx, op, m.Cursor, yield)
			}
			return err
		}, keys)
	} else if err != nil {
		return cmp.Or(admin.Interrupted(ctx), err)
	}
	if err = cmp.Or(err, out.Flush()); err != nil || !printCursor {
		return err
	}
	return printLine(a.err, "cursor: %s", cursor)
}

// presentMoment pauses the table's writes only if nothing else gives a consistent moment.
func presentMoment(ctx context.Context, t *client.Table, keys kv.Interval, consistent bool) (*client.TableMoment, error) {
	m, err := t.ControlPlane().Present(ctx, keys, false)
	if err != nil || m.Whole || !consistent {
		return m, err
	}
	if m, err = t.ControlPlane().Present(ctx, keys, true); err != nil {
		cause, next := advice.Split(err)
		next += "; after `tagma upgrade` a dump needs no pause, and --consistent=false accepts parts of transactions"
		return nil, advice.Wrap(err, next, "%s", cause)
	}
	return m, nil
}

// dumpAtCursor writes some keys of a table as they were at a cursor.
func (a dumper) dumpAtCursor(ctx context.Context, t *client.Table, keys kv.Interval, cursor string) error {
	return a.dumpSnapshot(ctx, func(ctx context.Context, op kv.Range, yield func(kv.RangeReply, int64) error) error {
		_, err := t.List(ctx, op, cursor, yield)
		if errors.Is(err, client.ErrStaleCursor) { // another attempt would not help
			cause, _ := advice.Split(err)
			return advice.Refuse(afterStaleCursor, "%s", cause)
		}
		return err
	}, keys)
}

// dumpSnapshot reads the snapshot as fast as it can, because the replicas keep no revision for a reader.
func (a dumper) dumpSnapshot(ctx context.Context, pages pagesFunc, keys kv.Interval) error {
	const longer = "raise the table's history with `tagma table compact --history`, do not compact the table meanwhile, and run dump again"
	progressOut := a.err
	if a.format == "json" {
		progressOut = io.Discard
	}
	copyTo := func(w io.Writer) error {
		out, bar, count := bufio.NewWriterSize(w, 1<<16), newProgress(progressOut, "key", 0), 0
		defer bar.end()
		write := a.pageWriter(ctx, out)
		err := pages(ctx, kv.Range{Interval: keys, NoCount: true}, func(page kv.RangeReply, revision int64) error {
			count += len(page.KVs)
			bar.add(int64(count), 0)
			return write(page, revision)
		})
		if err != nil {
			return err
		}
		return out.Flush()
	}
	err := records.Stage(untilInterrupted{ctx, a.out}, copyTo)
	next, output := longer, "nothing was written"
	if errors.Is(err, records.ErrStaging) {
		if isTerminal(a.out) { // the keys show the progress
			progressOut = io.Discard
		}
		err = copyTo(a.out)
		next, output = "set TMPDIR to a writable directory with space for the keys, or "+longer, "the output is incomplete"
	}
	if errors.Is(err, kv.CodeCompacted) {
		return advice.Refuse(next, "a shard's history was compacted before all of the snapshot was read: %s", output)
	} else if err != nil {
		return cmp.Or(admin.Interrupted(ctx), err)
	}
	return nil
}

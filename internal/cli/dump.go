package cli

import (
	"bufio"
	"context"
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/dynamoitems"
	"github.com/tagma-db/tagma/internal/tool/etcdmigrate"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/kv"
)

const dumpHelp = `Dump writes one {"key":...,"value":...} object per line, sorted by key, for tagma
load. Data that is not UTF-8 is written in base64 as "key64" and "value64".
A key that has a lease or a TTL also gets "expires", which load restores. With a
read-only client key, that time is "unknown", and load takes such a key only if you edit it.
All keys are read at one revision, so concurrent writes do not affect the output.
A table is read as of one moment during the dump, so the output has every transaction
completely or not at all. That holds no writer up, and works with a read-only client key.
Only before tagma upgrade, or while a group's clock stands still, does dump have to pause
a busy table's writes for up to 2 s, and it fails if it cannot. --consistent=false then
reads each shard by itself instead.

The keys are first copied to a temporary file, so that a compaction cannot interrupt
the dump. With --rev, --at or --cursor, or if TMPDIR has no space, the history must
last until all keys are read.

Of a DynamoDB table, dump writes one {"Item":...} line for each item, in no order.
--prefix then applies to the partition key, or is an item's key as tagma get takes it.

` + atHelp

const dumpExamples = `  tagma dump > backup.jsonl
  tagma dump --prefix users/ | wc -l
  tagma dump --table accounts > accounts.jsonl
  tagma dump --table accounts --at 2026-03-01T14:05:00Z > before.jsonl
  tagma dump --keyspace dynamodb --table orders > items.jsonl
  tagma dump | tagma load - --dir ./other`

func (a *app) dumpCmd() *cobra.Command {
	var prefix, cursor, format string
	var revision int64
	var at timeFlag
	var consistent, printCursor, expiry bool
	cmd := &cobra.Command{
		Use:     "dump",
		Short:   "Export all key-value pairs as JSON lines",
		Long:    dumpHelp,
		Example: dumpExamples,
		Args:    args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			i, err := interval([]string{prefix}, true, false)
			if err != nil {
				return err
			}
			if revision < 0 {
				return usage("give 0 or a positive number", "--rev must not be negative")
			}
			if printCursor && (a.table == "" || revision != 0) {
				return usage("see `tagma dump --help`", "--print-cursor needs --table, and excludes --rev")
			}
			wantsPresent := consistent && cmd.Flags().Changed("consistent")
			if cursor != "" && (a.table == "" || revision != 0 || wantsPresent || printCursor) {
				return usage("see `tagma dump --help`", "--cursor needs --table, and excludes --rev, --consistent and --print-cursor")
			}
			if at.given() && (revision != 0 || cursor != "" || wantsPresent || printCursor) {
				return usage("omit one of them", "--at excludes --rev, --cursor, --consistent and --print-cursor")
			}
			return a.withStoreOrItems(cmd.Context(), false, func(c *client.Client, s store) error {
				d, op := dumper{app: a}, kv.Range{Revision: revision}
				if err := d.setFormat(cmd, s, format, &i); err != nil {
					return err
				}
				if at.given() {
					past, err := a.positionAt(cmd, s, i, &at)
					if err != nil {
						return err
					}
					op.Revision, op.Before, cursor = past.moment.Revision, past.moment.Before, past.cursor
				}
				if expiry {
					d.expiries = expiriesOf(s)
				}
				if t, ok := s.(*client.Table); ok && cursor != "" {
					err = d.dumpAtCursor(cmd.Context(), t, i, cursor)
				} else if ok && revision == 0 {
					err = d.dumpTable(cmd.Context(), c, t, i, consistent, printCursor)
				} else {
					op.Interval = i
					err = d.dump(cmd.Context(), c, s, op)
				}
				if err == nil && d.items != nil {
					return d.items.LeftOut()
				}
				return err
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().StringVar(&prefix, "prefix", "", "only keys with this `prefix`")
	cmd.Flags().StringVar(&format, "format", "", "output `format`: jsonl for keys, or dynamodb for items; dump fails if the table has the other (default: either)")
	cmd.Flags().Int64Var(&revision, "rev", 0, "read at this `revision` (0: latest)")
	cmd.Flags().StringVar(&cursor, "cursor", "", cursorFlagHelp)
	cmd.Flags().Var(&at, "at", atFlagHelp)
	cmd.Flags().BoolVar(&consistent, "consistent", true, "with --table, read all shards as of one moment, or fail")
	cmd.Flags().BoolVar(&expiry, "expiry", true, "record when each key with a lease or a TTL expires; with --expiry=false, load makes such keys permanent")
	cmd.Flags().BoolVar(&printCursor, "print-cursor", false, "with --table, print a cursor for tagma watch to standard error")
	return cmd
}

// dumper runs one dump.
type dumper struct {
	*app
	expiries *records.Expiries      // nil with --expiry=false
	items    *dynamoitems.Selection // nil unless it writes items
}

func expiriesOf(s store) *records.Expiries {
	e := &records.Expiries{ShardOf: func([]byte) int { return 0 }}
	if t, ok := s.(*client.Table); ok {
		e.ShardOf = t.ShardOf
	}
	e.TimeToLive = func(ctx context.Context, key []byte, id int64) (time.Duration, error) {
		c, err := leaseHolder(s, key)
		if err != nil {
			return 0, err
		}
		reply, _, err := replied[kv.LeaseReply](c.Execute(ctx, kv.TimeToLive{ID: id}))
		return time.Duration(reply.Left) * time.Millisecond, err
	}
	return e
}

// pageWriter returns a function that writes a page of keys as JSON lines.
func (a dumper) pageWriter(ctx context.Context, out io.Writer) func(kv.RangeReply, int64) error {
	if a.items != nil {
		return a.items.PageWriter(out)
	}
	var line []byte
	return func(page kv.RangeReply, _ int64) (err error) {
		var times []time.Time
		if a.expiries != nil {
			times, err = a.expiries.Of(ctx, page.KVs)
		}
		readOnly := errors.Is(err, client.ErrDenied) // leases are read through consensus
		if err != nil && !readOnly {
			return err
		}
		for i, pair := range page.KVs {
			switch {
			case a.expiries == nil || pair.Lease == 0:
				line = records.AppendLine(line[:0], pair.Key, pair.Value)
			case readOnly:
				line = records.AppendUnknownExpiry(line[:0], pair.Key, pair.Value)
			default:
				line = records.AppendExpiring(line[:0], pair.Key, pair.Value, times[i])
			}
			if _, err := out.Write(line); err != nil {
				return err
			}
		}
		return nil
	}
}

func (a dumper) dump(ctx context.Context, c *client.Client, s store, op kv.Range) error {
	out := bufio.NewWriterSize(a.out, 1<<16)
	write := a.pageWriter(ctx, out)
	var err error
	next := "dump a later revision or time, or the present keys"
	if op.Revision == 0 {
		err = etcdmigrate.Scratch{}.Pages(ctx, []*client.Client{c}, op.Interval, write)
		next = "set TMPDIR to a writable directory with space for the keys, and run dump again"
	}
	if op.Revision > 0 || errors.Is(err, etcdmigrate.ErrScratch) { // nothing is written yet
		err = s.Pages(ctx, op, write)
	}
	if errors.Is(err, kv.CodeCompacted) {
		return advice.Refuse(next, "the revision was compacted before all of it was read: the output is incomplete")
	}
	return errors.Join(err, out.Flush())
}

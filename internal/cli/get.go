package cli

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

const getHelp = `Get reads a key, the range [KEY, END) or all keys with a prefix. It prints each key
and value on separate lines, and nothing for a missing key. Results larger than
2 MiB are paginated automatically, at one revision. For a table, -w json also
prints a cursor, from which tagma watch --cursor goes on without a gap.

` + atHelp + `

` + itemsHelp + `

With --verified, one replica answers from its last stable checkpoint and proves the
result. That works without a quorum, but may miss the last few seconds of writes,
and more if the replica is cut off or faulty: bound that with --max-age. A receipt
also reveals neighbouring keys and the hashes of their values.`

func (a *app) getCmd() *cobra.Command {
	var flags getFlags
	var proofs verifiedFlags
	var hex, noCount bool
	var cursor string
	var at timeFlag
	cmd := &cobra.Command{
		Use:   "get KEY [END]",
		Short: "Read a key or a range of keys",
		Long:  getHelp,
		Example: `  tagma get greeting
  tagma get --prefix users/ --limit 10 --keys-only
  tagma get a m --order DESCEND --sort-by MODIFY
  tagma get --rev 42 greeting -w json
  tagma get --table orders --prefix ann/ --at 10m
  tagma get '{"id":{"S":"o1"}}' --keyspace dynamodb --table orders
  tagma get greeting --verified --max-age 5s --receipt greeting.json`,
		Args: args(1, 2, "a key and an optional range end"),
		RunE: func(cmd *cobra.Command, args []string) error {
			op, err := flags.op(args)
			if err != nil {
				return err
			}
			if (flags.valueOnly || hex) && a.format != "simple" {
				return usage("omit one of them", "--print-value-only and --hex require -w simple")
			}
			if err := proofs.check(cmd.Flags()); err != nil {
				return err
			}
			if noCount && (a.format != "json" || op.CountOnly || proofs.verified) {
				return usage("see `tagma get --help`", "--no-count needs -w json, and excludes --count-only and --verified")
			}
			if cursor != "" && (a.table == "" || proofs.verified) {
				return usage("see `tagma get --help`", "--cursor needs --table, and excludes --verified")
			}
			if at.given() && (op.Revision != 0 || cursor != "" || proofs.verified) {
				return usage("omit one of them", "--at excludes --rev, --cursor and --verified")
			}
			return a.with(func(c *client.Client) error {
				p := a.printer(c.Config().Cluster)
				p.valueOnly, p.countOnly, p.hex = flags.valueOnly, flags.countOnly, hex
				if proofs.verified {
					return blameInterruption(cmd.Context(), a.getVerified(cmd.Context(), c, op, proofs, p))
				}
				unprinted := a.format == "simple" && len(op.End) > 0
				op.NoCount = !op.CountOnly && (noCount || unprinted)
				return a.getPages(cmd, c, op, cursor, &at, p)
			})
		},
	}
	cmd.SetFlagErrorFunc(explainLocalReads)
	a.clusterFlags(cmd, client.DefaultTimeout)
	flags.bind(cmd.Flags())
	proofs.bind(cmd.Flags())
	cmd.Flags().StringVar(&cursor, "cursor", "", cursorFlagHelp)
	cmd.Flags().Var(&at, "at", atFlagHelp)
	cmd.Flags().BoolVar(&hex, "hex", false, "print keys and values as hexadecimal escapes (with -w simple)")
	cmd.Flags().BoolVar(&noCount, "no-count", false, "with -w json, leave out the count, for which all keys beyond --limit are scanned")
	return cmd
}

const (
	cursorFlagHelp   = "with --table, read the keys as they were at this `cursor`"
	atFlagHelp       = "read the keys as they were at this `time`: RFC 3339, or an age such as 10m"
	afterStaleCursor = "name the keys for which the cursor was reported; if their history is gone, restore them from a backup"
)

// jsonPlacedRange is the answer of a table, or one with --at.
type jsonPlacedRange struct {
	jsonRange
	Cursor string  `json:"cursor,omitempty"`
	At     *jsonAt `json:"at,omitempty"`
}

// getPages reads a range from a quorum, and prints it.
func (a *app) getPages(cmd *cobra.Command, c *client.Client, op kv.Range, given string, at *timeFlag, p *printer) error {
	ctx := cmd.Context()
	s, err := a.openStore(ctx, c)
	if err != nil {
		return err
	}
	items, err := a.itemFinder().find(ctx, s, &op.Interval)
	if err != nil {
		return err
	}
	var past pastPosition
	if at.given() {
		if past, err = a.positionAt(cmd, s, op.Interval, at); err != nil {
			return err
		}
		op.Revision, op.Before, given = past.moment.Revision, past.moment.Before, past.cursor
	}
	var whole wholeRange
	var cursor string
	if t, ok := s.(*client.Table); ok {
		rows, add := itemPages(items, op, whole.add)
		cursor, err = t.List(ctx, rows, given, add)
	} else {
		err = s.Pages(ctx, op, whole.add)
	}
	if at.given() && errors.Is(err, kv.CodeCompacted) {
		return compactedMeanwhile(err, past)
	}
	if err != nil && given != "" {
		return explainCursor(err, afterStaleCursor)
	} else if err != nil {
		return explainCursor(err, "run get again; if it takes longer than the table's history, raise that with `tagma table compact --history`")
	}
	r := whole.reply
	if cursor == "" && !at.given() || p.format != "json" {
		return p.answer(r, whole.revision)
	}
	return writeJSON(p.out, jsonPlacedRange{jsonRange{&jsonHeader{p.cluster, whole.revision}, jsonPairs(r.KVs), r.More, r.Count}, cursor, past.json()})
}

// wholeRange joins the pages of a range.
type wholeRange struct {
	reply    kv.RangeReply
	revision int64
}

func (w *wholeRange) add(page kv.RangeReply, revision int64) error {
	w.revision = revision
	w.reply.Count += page.Count
	w.reply.KVs, w.reply.More = append(w.reply.KVs, page.KVs...), page.More
	return nil
}

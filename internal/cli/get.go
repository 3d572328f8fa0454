package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

func (a *app) getCmd() *cobra.Command {
	var flags getFlags
	var proofs verifiedFlags
	var hex, noCount bool
	var cursor string
	cmd := &cobra.Command{
		Use:   "get KEY [END]",
		Short: "Read a key or a range of keys",
		Long: `Get reads a key, the range [KEY, END) or all keys with a prefix. It prints each key
and value on separate lines, and nothing for a missing key. Results larger than
2 MiB are paginated automatically, at one revision. For a table, -w json also
prints a cursor, from which tagma watch --cursor goes on without a gap.

With --verified, one replica answers from its last stable checkpoint and proves the
result. That works without a quorum, but may miss the last few seconds of writes,
and more if the replica is cut off or faulty: bound that with --max-age. A receipt
also reveals neighbouring keys and the hashes of their values.`,
		Example: `  tagma get greeting
  tagma get --prefix users/ --limit 10 --keys-only
  tagma get a m --order DESCEND --sort-by MODIFY
  tagma get --rev 42 greeting -w json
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
			return a.with(func(c *client.Client) error {
				p := a.printer(c.Config().Cluster)
				p.valueOnly, p.countOnly, p.hex = flags.valueOnly, flags.countOnly, hex
				if proofs.verified {
					return blameInterruption(cmd.Context(), a.getVerified(cmd.Context(), c, op, proofs, p))
				}
				unprinted := a.format == "simple" && len(op.End) > 0
				op.NoCount = !op.CountOnly && (noCount || unprinted)
				return a.getPages(cmd.Context(), c, op, cursor, p)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	flags.bind(cmd.Flags())
	proofs.bind(cmd.Flags())
	cmd.Flags().StringVar(&cursor, "cursor", "", cursorFlagHelp)
	cmd.Flags().BoolVar(&hex, "hex", false, "print keys and values as hexadecimal escapes (with -w simple)")
	cmd.Flags().BoolVar(&noCount, "no-count", false, "with -w json, leave out the count, for which all keys beyond --limit are scanned")
	return cmd
}

const (
	cursorFlagHelp   = "with --table, read the keys as they were at this `cursor`"
	afterStaleCursor = "name the keys for which the cursor was reported; if their history is gone, restore them from a backup"
)

// jsonTableRange is the answer of a table.
type jsonTableRange struct {
	jsonRange
	Cursor string `json:"cursor"`
}

// getPages reads a range from a quorum, and prints it.
func (a *app) getPages(ctx context.Context, c *client.Client, op kv.Range, at string, p *printer) error {
	s, err := a.openStore(ctx, c)
	if err != nil {
		return err
	}
	var whole wholeRange
	var cursor string
	if t, ok := s.(*client.Table); ok {
		cursor, err = t.List(ctx, op, at, whole.add)
	} else {
		err = s.Pages(ctx, op, whole.add)
	}
	if err != nil && at != "" {
		return explainCursor(err, afterStaleCursor)
	} else if err != nil {
		return explainCursor(err, "run get again; if it takes longer than the setting table-history, raise that")
	}
	r := whole.reply
	if op.NoCount {
		r.Count = 0 // an older cluster has counted anyway
	}
	if cursor == "" || p.format != "json" {
		return p.answer(r, whole.revision)
	}
	return writeJSON(p.out, jsonTableRange{jsonRange{&jsonHeader{p.cluster, whole.revision}, jsonPairs(r.KVs), r.More, r.Count}, cursor})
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

package main

import (
	"bufio"
	"errors"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/records"
	"github.com/tagma-db/tagma/kv"
)

func (a *app) dumpCmd() *cobra.Command {
	var prefix string
	var revision int64
	cmd := &cobra.Command{
		Use:   "dump",
		Short: "Export all key-value pairs as JSON lines",
		Long: `Dump writes one {"key":...,"value":...} object per line, sorted by key, for tagma
load. Data that is not UTF-8 is written in base64 as "key64" and "value64".
All keys are read at one revision, so concurrent writes do not affect the output.
With --table, that holds for each shard by itself.`,
		Example: `  tagma dump > backup.jsonl
  tagma dump --prefix users/ | wc -l
  tagma dump | tagma load - --dir ./other`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			i, err := interval([]string{prefix}, true, false)
			if err != nil {
				return err
			}
			if revision < 0 {
				return usage("give 0 or a positive number", "--rev must not be negative")
			}
			return a.withStore(cmd.Context(), func(_ *client.Client, s store) error {
				return a.dump(cmd, s, kv.Range{Interval: i, Revision: revision})
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().StringVar(&prefix, "prefix", "", "only keys with this `prefix`")
	cmd.Flags().Int64Var(&revision, "rev", 0, "read at this `revision` (0: latest)")
	return cmd
}

func (a *app) dump(cmd *cobra.Command, c store, op kv.Range) error {
	out := bufio.NewWriterSize(a.out, 1<<16)
	var line []byte
	err := c.Pages(cmd.Context(), op, func(page kv.RangeReply, _ int64) error {
		for i := range page.KVs {
			line = records.AppendLine(line[:0], page.KVs[i].Key, page.KVs[i].Value)
			if _, err := out.Write(line); err != nil {
				return err
			}
		}
		return nil
	})
	if errors.Is(err, kv.CodeCompacted) {
		return &failure{cause: "the revision was compacted before all of it was read: the output is incomplete", next: "run dump again"}
	}
	return errors.Join(err, out.Flush())
}

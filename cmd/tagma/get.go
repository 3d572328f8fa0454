package main

import (
	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

func (a *app) getCmd() *cobra.Command {
	var flags getFlags
	var hex bool
	cmd := &cobra.Command{
		Use:   "get KEY [END]",
		Short: "Read a key or a range of keys",
		Long: `Get reads a key, the range [KEY, END) or all keys with a prefix. It prints each key
and value on separate lines, and nothing for a missing key. Results larger than
2 MiB are paginated automatically, at one revision.`,
		Example: `  tagma get greeting
  tagma get --prefix users/ --limit 10 --keys-only
  tagma get a m --order DESCEND --sort-by MODIFY
  tagma get --rev 42 greeting -w json`,
		Args: args(1, 2, "a key and an optional range end"),
		RunE: func(cmd *cobra.Command, args []string) error {
			op, err := flags.op(args)
			if err != nil {
				return err
			}
			if (flags.valueOnly || hex) && a.format != "simple" {
				return usage("omit one of them", "--print-value-only and --hex require -w simple")
			}
			return a.withStore(cmd.Context(), func(c *client.Client, s store) error {
				var reply kv.RangeReply
				var revision int64
				err := s.Pages(cmd.Context(), op, func(page kv.RangeReply, at int64) error {
					revision = at
					reply.Count += page.Count
					reply.KVs, reply.More = append(reply.KVs, page.KVs...), page.More
					return nil
				})
				if err != nil {
					return err
				}
				p := a.printer(c.Config().Cluster)
				p.valueOnly, p.countOnly, p.hex = flags.valueOnly, flags.countOnly, hex
				return p.answer(reply, revision)
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	flags.bind(cmd.Flags())
	cmd.Flags().BoolVar(&hex, "hex", false, "print keys and values as hexadecimal escapes (with -w simple)")
	return cmd
}

package cli

import (
	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
)

func (a *app) delCmd() *cobra.Command {
	var flags delFlags
	var whole bool
	cmd := &cobra.Command{
		Use:   "del KEY [END]",
		Short: "Delete a key or a range of keys",
		Long:  "Del atomically deletes a key, the range [KEY, END) or all keys with a prefix,\nand prints the number of deleted keys. With --table it also reports a cursor from\njust before the delete, at which get and dump can still read those keys.",
		Example: `  tagma del greeting
  tagma del --prefix users/
  tagma del a m --prev-kv`,
		Args: args(1, 2, "a key and an optional range end"),
		RunE: func(cmd *cobra.Command, args []string) error {
			op, err := flags.op(args)
			if err != nil {
				return err
			}
			if a.table == "" {
				return a.execute(cmd, op)
			}
			return a.withStore(cmd.Context(), func(c *client.Client, s store) error {
				return a.deleteInTable(cmd.Context(), s.(*client.Table), op, a.printer(c.Config().Cluster))
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	flags.bind(cmd.Flags())
	cmd.Flags().BoolVar(&whole, "range", false, "ignored, for etcdctl compatibility")
	return cmd
}

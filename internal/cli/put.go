package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

func (a *app) putCmd() *cobra.Command {
	var flags putFlags
	cmd := &cobra.Command{
		Use:   "put KEY [VALUE | -]",
		Short: "Set a key",
		Long:  "Put sets a key. If VALUE is omitted or is -, it is read verbatim from standard input.\nA key is limited to 8 KiB, and key and value together to just under 1.5 MiB\n(3,200 KiB in a table), unless the cluster sets max-request-bytes.",
		Example: `  tagma put greeting hello
  tagma put config - < config.json
  tagma put --prev-kv greeting hi
  tagma put -- -key -value`,
		Args: args(1, 2, "a key and a value"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" {
				return usage("give a key", "the key is empty")
			}
			op, err := flags.op(args[0], nil)
			if err != nil {
				return err
			}
			if flags.ignoreValue {
				if len(args) == 2 {
					return usage("omit the value", "--ignore-value does not take a value")
				}
			} else if len(args) == 2 && args[1] != "-" {
				op.Value = []byte(args[1])
			} else {
				value, err := io.ReadAll(io.LimitReader(a.input(cmd.Context()), kv.OpCeiling+1)) // the client refuses this much
				if errors.Is(err, context.Canceled) {
					return err
				} else if err != nil {
					return fmt.Errorf("reading the value from standard input: %w", err)
				}
				op.Value = value
			}
			return a.execute(cmd, op)
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	flags.bind(cmd.Flags())
	return cmd
}

// execute has one operation executed and prints the reply.
func (a *app) execute(cmd *cobra.Command, op kv.Op) error {
	return a.withStore(cmd.Context(), func(c *client.Client, s store) error {
		result, err := s.ExecuteAll(cmd.Context(), op, nil)
		if err != nil {
			return err
		}
		return a.printer(c.Config().Cluster).answer(result.Reply, result.Revision)
	})
}

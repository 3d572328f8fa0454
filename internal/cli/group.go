package cli

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/kv"
)

// groupCmd is a command that only has others below it.
func groupCmd(name, short string) *cobra.Command {
	return &cobra.Command{Use: name, Short: short, Args: args(0, 0, "a command; see --help"),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
}

// leaf is a command of a group that asks the cluster. It takes the arguments that use
// names; example is what may follow its name.
func (a *app) leaf(use, short, example string, do func(*cobra.Command, *client.Client, []string) error) *cobra.Command {
	name, what, _ := strings.Cut(use, " ")
	count := len(strings.Fields(what))
	if what == "" {
		what = "no arguments"
	}
	cmd := &cobra.Command{Use: use, Short: short, Args: args(count, count, what),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.with(func(c *client.Client) error { return do(cmd, c, args) })
		}}
	cmd.Example = strings.TrimRight("  tagma … "+name+" "+example, " ")
	a.clusterFlags(cmd, client.DefaultTimeout)
	return cmd
}

// replied takes out of a result a reply of a known type.
func replied[R kv.Reply](result kv.Result, err error) (reply R, revision int64, _ error) {
	if err == nil {
		reply = result.Reply.(R)
	}
	return reply, result.Revision, err
}

func (a *app) header(c *client.Client, revision int64) *jsonHeader {
	return &jsonHeader{a.printer(c.Config().Cluster).cluster, revision}
}

// tell prints a line, or a shape that says the same.
func (a *app) tell(shape any, line string, args ...any) error {
	switch a.format {
	case "json":
		return a.writeReport(shape)
	case "fields":
		writeFields(a.out, "", "", reflect.ValueOf(shape))
		return nil
	}
	return printLine(a.out, "%s", a.fitAdvice(fmt.Sprintf(line, args...)))
}

// list prints names, a line each, or a shape that has them.
func (a *app) list(shape any, names []string) error {
	if len(names) == 0 && a.format == "simple" {
		return nil
	}
	return a.tell(shape, "%s", strings.Join(escapeNames(names), "\n"))
}

// noSubcommand refuses arguments to a command that only has others below it.
func noSubcommand(next, prefix string) cobra.PositionalArgs {
	return func(_ *cobra.Command, given []string) error {
		if len(given) > 0 {
			return usage(next, "unknown command %q", prefix+given[0])
		}
		return nil
	}
}

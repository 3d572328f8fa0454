package cli

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/governance"
)

func (a *app) operatorCmd() *cobra.Command {
	var threshold int
	add := a.changeCmd(&cobra.Command{
		Use: "add PART...", Short: "Add operators from their public parts", Args: args(1, founding.MaxOperators, "public parts"),
		Example: "  tagma operator add elm.txt --threshold 2",
	}, func(c *governance.Change, paths []string) (directory.Command, error) {
		return c.AddOperators(paths, threshold)
	})
	remove := a.changeCmd(&cobra.Command{
		Use: "remove NAME|KEY", Short: "Remove an operator and retire its key", Args: args(1, 1, "a name or a key"),
		Example: "  tagma operator remove elm --threshold 2 --propose remove-elm.txt",
	}, func(c *governance.Change, given []string) (directory.Command, error) {
		return c.RemoveOperator(given[0], threshold)
	})
	for _, cmd := range []*cobra.Command{add, remove} {
		cmd.Flags().IntVar(&threshold, "threshold", 0, "`number` of operators that must sign from then on (default: unchanged)")
	}
	set := a.changeCmd(&cobra.Command{
		Use: "threshold K", Short: "Set how many operators must sign a command", Args: args(1, 1, "a number"),
		Example: "  tagma operator threshold 3",
	}, func(_ *governance.Change, given []string) (directory.Command, error) {
		k, err := parseNumber("threshold", given[0])
		return &directory.ChangeOperators{Threshold: k}, err
	})
	cmd := groupCmd("operator", "Manage the operators, and how many must sign a command")
	cmd.AddCommand(add, remove, set, a.viewCmd(&cobra.Command{Use: "ls", Short: "List the operators and the threshold", Example: "  tagma operator ls"}, a.listOperators))
	return cmd
}

// namedKey is an operator or a client in JSON output.
type namedKey struct {
	Name string `json:"name"`
	Key  string `json:"key"`
}

func (a *app) listOperators(_ context.Context, v clusterView, _ []string) error {
	var text listing
	text.line("commands need %d of %d operators\nNAME\tKEY", v.Head.Threshold, len(v.Head.Operators))
	list := []namedKey{}
	for _, o := range v.Head.Operators {
		list = append(list, namedKey{o.Name, o.Key.String()})
		text.line("%s\t%s", o.Name, o.Key)
	}
	return a.printListing(&text, struct {
		Format    int        `json:"format"`
		Threshold int        `json:"threshold"`
		Operators []namedKey `json:"operators"`
	}{1, v.Head.Threshold, list})
}

func parseNumber(what, text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0, usage("give a whole number", "%q is not a %s", text, what)
	}
	return n, nil
}

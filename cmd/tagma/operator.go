package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

func (a *app) operatorCmd() *cobra.Command {
	var threshold int
	add := a.changeCmd(&cobra.Command{
		Use: "add PART...", Short: "Add operators from their public parts", Args: args(1, founding.MaxClients, "public parts"),
		Example: "  tagma operator add elm.txt --threshold 2",
	}, func(c *change, paths []string) (directory.Command, error) {
		x := &directory.ChangeOperators{Threshold: cmp.Or(threshold, c.before.Head.Threshold)}
		taken := map[string]bool{}
		for _, o := range c.before.Head.Operators {
			taken[o.Name] = true
		}
		for _, path := range paths {
			p, err := files.ReadPartOf(directory.OperatorKey, path)
			if err != nil {
				return nil, err
			}
			name := partName(p)
			if taken[name] {
				return nil, advice.Refuse("choose another with `tagma keygen operator --name`", "there already is an operator named %q", name)
			}
			x.Add, taken[name] = append(x.Add, directory.Operator{Key: p.Key, Name: name}), true
		}
		return x, nil
	})
	remove := a.changeCmd(&cobra.Command{
		Use: "remove NAME|KEY", Short: "Remove an operator and retire its key", Args: args(1, 1, "a name or a key"),
		Example: "  tagma operator remove elm --threshold 2 --propose remove-elm.txt",
	}, func(c *change, given []string) (directory.Command, error) {
		o, err := findIdentity("operator", given[0], c.before.Head.Operators, func(o directory.Operator) (string, auth.PublicKey) { return o.Name, o.Key })
		return &directory.ChangeOperators{Remove: []directory.Operator{o}, Threshold: cmp.Or(threshold, c.before.Head.Threshold)}, err
	})
	for _, cmd := range []*cobra.Command{add, remove} {
		cmd.Flags().IntVar(&threshold, "threshold", 0, "`number` of operators that must sign from then on (default: unchanged)")
	}
	set := a.changeCmd(&cobra.Command{
		Use: "threshold K", Short: "Set how many operators must sign a command", Args: args(1, 1, "a number"),
		Example: "  tagma operator threshold 3",
	}, func(_ *change, given []string) (directory.Command, error) {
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

func partName(p *files.Part) string {
	return cmp.Or(p.Name, fmt.Sprintf("%s-%.8s", files.RoleNames[p.Role], p.Key))
}

// findIdentity selects by whole key, or else by name or at least 8 digits of the key.
func findIdentity[T directory.Operator | directory.Client](role, text string, all []T, identify func(T) (string, auth.PublicKey)) (found T, err error) {
	matches := 0
	for _, x := range all {
		switch name, key := identify(x); {
		case key.String() == text:
			return x, nil
		case name == text, len(text) >= 8 && strings.HasPrefix(key.String(), text):
			found, matches = x, matches+1
		}
	}
	if matches != 1 {
		err = advice.Refuse("give a name or key from `tagma "+role+" ls`", "%d %ss match %q", matches, role, text)
	}
	return found, err
}

func parseNumber(what, text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 {
		return 0, usage("give a whole number", "%q is not a %s", text, what)
	}
	return n, nil
}

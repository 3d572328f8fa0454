package cli

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
)

// adoption is one run of `tagma adopt`.
type adoption struct {
	*app
	expected     string
	join, dryRun bool
}

func (a *app) adoptCmd() *cobra.Command {
	x := &adoption{app: a}
	cmd := &cobra.Command{
		Use:   "adopt GENESIS DIR",
		Short: "Check a cluster's genesis and install it in a directory from keygen",
		Long: `Adopt checks that the genesis lists DIR's public part unchanged, prints whom it
trusts, and then installs it. A directory adopts one genesis for good. Compare the cluster ID
with the other organisations over a channel that you trust, and pass the agreed one with
--cluster. With --dry-run, adopt only prints.

A key that is added to a running cluster is not in the genesis; use --join for it.
Adopt also verifies and installs the public files "epochs" and "directory" if they
lie next to the genesis. They lead to the current nodes when the first ones are gone.`,
		Example: `  tagma adopt genesis.json acme/node --dry-run
  tagma adopt genesis.json acme/node
  tagma adopt genesis.json billing --join`,
		Args: args(2, 2, "a genesis file and a directory"),
		RunE: func(cmd *cobra.Command, given []string) error {
			outcome.Watch(cmd.Context(), given[1])
			return x.run(given[0], given[1])
		},
	}
	cmd.Flags().BoolVar(&x.join, "join", false, "accept a genesis that does not list this key, to join a running cluster")
	cmd.Flags().StringVar(&x.expected, "cluster", "", "refuse a genesis that does not have this cluster `ID` (64 hexadecimal digits)")
	cmd.Flags().BoolVar(&x.dryRun, "dry-run", false, "check and print the genesis, and install nothing")
	return cmd
}

func (a *adoption) run(genesis, dir string) error {
	if info, err := os.Stat(genesis); err == nil && info.IsDir() {
		return usage("name the genesis file first, and then the directory from `tagma keygen`", "%s is a directory", genesis)
	}
	x, err := files.CheckAdoption(genesis, dir)
	if err != nil {
		return err
	}
	r := reportIdentity(dir, x.Part)
	switch r.Cluster, r.DryRun = founding.ClusterID(x.Genesis), a.dryRun; {
	case a.expected != "" && !strings.EqualFold(a.expected, r.Cluster):
		return advice.Refuse("get the agreed genesis", "%s has the cluster ID %s, not %s", genesis, r.Cluster, a.expected)
	case !x.Listed && !a.join:
		return advice.Refuse("if you are a founder, do not use this genesis; to join a running cluster, add --join",
			"%s does not list the key of %s", genesis, dir)
	}
	if err := a.review(x); err != nil {
		return err
	}
	if a.dryRun {
		return a.tell(r, "dry run; once the others confirm this ID, repeat the command with --cluster %s and without --dry-run", shell.Word(r.Cluster))
	}
	if err = x.Install(); err == nil && x.Part.Role == directory.NodeKey {
		err = node.Adopt(dir, x.Genesis)
	}
	if err != nil {
		return err
	}
	if !x.Listed {
		return a.tell(r, "installed in %s; the key works once the operators have registered %s, which they may have done already", dir, r.Part)
	}
	return a.tell(r, "installed in %s", dir)
}

// review prints whom the genesis trusts.
func (a *adoption) review(x *files.Adoption) error {
	summary, err := founding.Describe(x.Genesis)
	if err != nil || a.format == "json" || a.format == "fields" {
		return err
	}
	return printLine(a.out, "%s", strings.TrimSuffix(summary, "\n"))
}

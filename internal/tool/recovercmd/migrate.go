package recovercmd

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

const migrateHelp = `Build a new cluster from the data directories of a stopped one whose protocol version
nodes no longer serve. Stop all nodes, and give the directories of all of them; none is
changed. The disk of --dir needs space for three copies of them all. Without --dir, it
only checks the directories, and prints the command that migrates them.

It replays the logs under their own rules, and refuses unless the result has every
acknowledged write. Keys, revisions, history, leases, users, tables and evidence are kept.
The cluster's ID and node keys change, and the command lists what else does. If it is
interrupted, or the disk is full, repeat it.

A cluster whose operator keys are lost, or that never had any, needs --new-operator.
Applications then need the new genesis.json, because they cannot verify the new cluster.

Applications otherwise keep their keys, and follow to the new cluster unless it is made
with --rehearsal. If the threshold is above 1, add --propose FILE, have the operators run
tagma proposal sign, and repeat the command with --proposal FILE.

It needs the program which runs the nodes.`

// MigrateCommand returns `migrate`.
func MigrateCommand(p *Program) *cobra.Command {
	r := NewCluster{migrate: true}
	cmd := &cobra.Command{
		Use:   "migrate --from NODE-DIR... [--operator DIR] [--dir NEW]",
		Short: "Carry a stopped cluster of an old protocol version over to a new one",
		Long:  migrateHelp,
		Example: `  tagma migrate --from shop/node-*                  # dry run
  tagma migrate --from shop/node-* --operator shop/operator --dir shop2
  tagma migrate --from shop/node-* --new-operator --dir shop2
  tagma migrate --from shop/node-* --dir shop2 --propose migrate.txt`,
		Args: func(cmd *cobra.Command, _ []string) error {
			r.yes = r.yes || cmd.Flags().Changed("dir") // variables are applied later, and TAGMA_DIR usually names the old cluster
			return nil
		},
		RunE: func(cmd *cobra.Command, more []string) error {
			r.given = GivenFlags(cmd, "operator", "dir", "yes", "propose") // afterDryRun adds those
			if len(r.From) > 0 {                                           // the shell has expanded a pattern after --from
				r.From = append(r.From, more...)
				for _, dir := range more {
					r.given = append(r.given, "--from", dir)
				}
			}
			return p.recoverQuorum(cmd.Context(), &r)
		},
	}
	r.sourceFlags(cmd, "`directory` of a node; repeat it, or list the others after it")
	cmd.Flags().BoolVar(&r.newOperator, "new-operator", false, "replace the operators by one new key, for which no old key is needed")
	cmd.Flags().BoolVar(&r.yes, "yes", false, "make the new cluster, which --dir implies")
	r.ApprovalFlags(cmd)
	return cmd
}

// describeNewOperator says what applications must do, which follow only a cluster that their operators have signed.
func describeNewOperator(dir string) string {
	operator := filepath.Join(dir, "operator")
	return "the new operator's key is in " + shell.Path(operator) + "; applications keep their keys, but do not follow by themselves: copy " +
		shell.Path(filepath.Join(operator, files.GenesisFile)) + " and " + shell.Path(filepath.Join(operator, files.PredecessorsDir)) +
		" into each client directory, and restart them"
}

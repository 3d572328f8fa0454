package recovercmd

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
)

// addressAdvice precedes a command that builds a cluster. Without it, a reader would not notice
// that the new nodes get the addresses of hosts that no longer exist.
const addressAdvice = "The new nodes get the old addresses, including those of the lost nodes. To use other hosts, add\n" +
	"--node HOST:PORT once for every node of the new cluster, including the surviving hosts.\n" +
	"An old address keeps its zone and restrictions; give a new one its zone with HOST:PORT@ZONE.\n"

// afterDryRun names the command that builds the cluster which a dry run has described.
func (p *Program) afterDryRun(r *NewCluster, threshold int) string {
	text := "This was a dry run, which has changed nothing.\n"
	if len(r.Members) == 0 && !r.rehearsal && !r.migrate { // a rehearsal's notes advise against all old addresses
		text += addressAdvice
	}
	command, suffix, dir := []string{p.Name, "recover", "quorum"}, "recovered", r.Dir
	if r.migrate {
		command, suffix = []string{p.Name, "migrate"}, "migrated"
	}
	if dir == "" || founding.CheckUnused(dir) != nil { // TAGMA_DIR usually names the old cluster
		dir = files.SuccessorDir(filepath.Dir(filepath.Clean(r.From[0])), r.Operator, suffix)
	}
	words := slices.Concat(command, r.given, creationFlags(r.Operator, dir, threshold, ""))
	return text + "To create the new cluster, run:\n  " + shell.Line(words...)
}

// GivenFlags returns the words of the flags that were set, apart from some, for the command after a dry run.
// A printed command that dropped one, such as --rehearsal, would build another cluster than was asked for.
func GivenFlags(cmd *cobra.Command, except ...string) (words []string) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		list, isList := f.Value.(pflag.SliceValue)
		switch {
		case slices.Contains(except, f.Name):
		case isList:
			for _, value := range list.GetSlice() {
				words = append(words, "--"+f.Name, value)
			}
		case f.Value.String() == f.NoOptDefVal && f.NoOptDefVal != "":
			words = append(words, "--"+f.Name)
		default:
			words = append(words, "--"+f.Name+"="+f.Value.String())
		}
	})
	return words
}

// creationFlags returns the flags that turn a dry run into the real one.
func creationFlags(operator, dir string, threshold int, proposal string) []string {
	words := []string{"--dir", dir}
	if operator != "" { // --new-operator needs none
		words = []string{"--operator", operator, "--dir", dir}
	}
	if threshold > 1 {
		return append(words, "--propose", cmp.Or(proposal, "recover.txt"))
	}
	return append(words, "--yes")
}

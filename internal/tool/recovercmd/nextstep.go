package recovercmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/internal/base/asowner"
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
	dir := r.Dir
	if dir == "" || founding.CheckUnused(dir) != nil { // TAGMA_DIR usually names the old cluster
		dir = recoveredDir(filepath.Dir(filepath.Clean(r.From[0])), r.Operator)
	}
	words := slices.Concat([]string{p.Name, "recover", "quorum"}, r.given)
	if r.migrate {
		words = slices.Concat([]string{p.Name, "migrate"}, r.given)
	}
	words = append(words, creationFlags(r.Operator, dir, threshold, "")...)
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

// recoveredDir suggests an unused directory for the successor of the cluster whose directories are in home.
// Whoever owns that place gets all new keys, so root takes the first one that is its own or the operator's:
// beside home, beside the operator's directory, in the working directory, or in root's home.
func recoveredDir(home, operator string) string {
	if home == "." || filepath.Base(home) == ".." {
		home = filepath.Join(home, "cluster")
	}
	key, err := os.Stat(filepath.Join(operator, files.KeyFile))
	if err != nil {
		key, _ = os.Stat(filepath.Join(operator, files.AgentKeyFile)) // without a key, only root's places will do
	}
	name := filepath.Base(home) + "-recovered"
	for _, parent := range []string{filepath.Dir(home), filepath.Dir(filepath.Clean(operator)), "."} {
		if dir := unusedDir(filepath.Join(parent, name)); !asowner.Exposes(dir, key) {
			return dir
		}
	}
	return unusedDir(filepath.Join("/root", name))
}

// unusedDir adds a number to a name that is taken, such as after a rehearsal.
func unusedDir(name string) string {
	dir := name
	for n := 2; founding.CheckUnused(dir) != nil; n++ {
		dir = fmt.Sprintf("%s-%d", name, n)
	}
	return dir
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

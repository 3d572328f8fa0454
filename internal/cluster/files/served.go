package files

// A node must not open the directory of a cluster whose protocol version it no longer serves, and must leave
// that directory to the release that can upgrade it. So it decides from files that it only reads:
//
//  1. If the genesis or the saved cluster directory shows a served version, it starts.
//  2. If it has no state, it starts too, because a new or wiped node may have only the genesis of a cluster that
//     was upgraded since. So does a node that has lost only the saved directory. Both then ask the cluster.
//  3. Otherwise it refuses, and names both ways forward.
//
// For example, a cluster was founded at version 2, and its upgrade from 7 to 8 still waits for a node. FORMAT
// already requires 8, but the directory shows 7, so the node refuses.

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/asowner"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Served reports whether a genesis or a verified directory shows a protocol version that nodes serve.
func Served(g *Genesis, s *directory.Snapshot) bool {
	return max(g.Protocol, s.Protocol()) >= protocol.OldestServed
}

// CheckServed refuses a node's directory with the state of a cluster that nodes no longer serve. The error wraps
// protocol.ErrOtherVersion. It changes nothing, and leaves unreadable files to whoever opens the directory.
func CheckServed(dir string) error {
	g, errGenesis := ReadGenesis(filepath.Join(dir, GenesisFile))
	format, errFormat := ReadFormat(dir)
	if errGenesis != nil || errFormat != nil || g.Protocol >= protocol.OldestServed || format.Cluster != g.ID() {
		return nil
	}
	known, err := ReadDirectory(dir, g)
	if err != nil || Served(g, known.Snapshot) {
		return nil
	}
	lostSavedDirectory := known.Version == 0 && format.Requires.Version >= protocol.OldestServed
	if !hasState(dir) || lostSavedDirectory {
		return nil
	}
	version := g.Protocol
	if known.Version > 0 {
		version = known.Protocol()
	}
	next := "go back to Tagma v0.8 on all nodes and run `tagma upgrade --yes`, which needs no downtime; or " + migrationAdvice(dir, g, known) +
		"; if the other nodes already run a later protocol, replace only this one with `tagma node replace`"
	return advice.Wrap(protocol.ErrOtherVersion, next, "%s has protocol version %d, and this release serves only version %d or later; nothing was changed",
		dir, version, protocol.OldestServed)
}

// hasState reports whether a node has a store, or a WAL from which it has run.
func hasState(dir string) bool {
	return Exists(dir, "rows") || Exists(dir, "groups") || Exists(dir, "log") && Exists(dir, "evidence")
}

// migrationAdvice returns the step that migrates a node's cluster, with the directories that lie beside the node's.
func migrationAdvice(dir string, g *Genesis, known *directory.Copy) string {
	home := filepath.Join(dir, "..")
	found := fellowNodes(home, g, known)
	if len(found) == 0 { // such as in a directory that cannot be listed
		found = map[int]string{0: dir}
	}
	var words []string
	for _, id := range slices.Sorted(maps.Keys(found)) {
		words = append(words, "--from", found[id])
	}
	before, operator := "stop all nodes", filepath.Join(home, "operator")
	if slices.ContainsFunc(known.Nodes, func(n *directory.Node) bool { return len(n.Groups) > 0 && found[n.ID] == "" }) {
		before += ", copy the other nodes' directories to this host, add --from for each,"
	}
	after := ""
	switch {
	case len(known.Head.Operators) == 0:
		words = append(words, "--new-operator")
	case known.Head.Threshold > 1:
		words = append(words, "--propose", "migrate.txt")
	case HasKey(operator):
		words = append(words, "--operator", operator)
	default:
		after = " with --operator and the operator's directory, or with --new-operator if that is lost"
	}
	if g.Demo { // `tagma demo` needs a client directory
		words = append(words, "--spare-keys")
	}
	return before + " and run `tagma migrate " + shell.Line(append(words, "--dir", SuccessorDir(home, operator, "migrated"))...) + "`" + after
}

// fellowNodes returns the directories in home that have the present key of a node, by its ID. Of several, the first
// name counts, so node-2 goes before node-2.bak.
func fellowNodes(home string, g *Genesis, known *directory.Copy) map[int]string {
	found := map[int]string{}
	entries, _ := os.ReadDir(home) // the caller does without them
	for _, e := range entries {
		dir := filepath.Join(home, e.Name())
		if format, err := ReadFormat(dir); err != nil || format.Cluster != g.ID() {
			continue
		}
		private, err := ReadKey(filepath.Join(dir, KeyFile))
		if err != nil {
			continue
		}
		key := auth.NewSigner(private).Public()
		id := slices.Index(known.Epoch.Config.Members, key) // under protocol 1, only the epochs know of new keys
		if known.Version > 0 {
			id = slices.IndexFunc(known.Nodes, func(n *directory.Node) bool { return n.Key == key && n.State != directory.Removed })
		}
		if id >= 0 && found[id] == "" && hasState(dir) {
			found[id] = dir
		}
	}
	return found
}

// SuccessorDir suggests an unused directory for the successor of the cluster whose directories are in home.
// Whoever owns that place gets all new keys, so root takes the first one that is its own or the operator's:
// beside home, beside the operator's directory, in the working directory, or in root's home.
func SuccessorDir(home, operator, suffix string) string {
	if home == "." || filepath.Base(home) == ".." {
		home = filepath.Join(home, "cluster")
	}
	key, err := os.Stat(filepath.Join(operator, KeyFile))
	if err != nil {
		key, _ = os.Stat(filepath.Join(operator, AgentKeyFile)) // without a key, only root's places will do
	}
	name := filepath.Base(home) + "-" + suffix
	for _, parent := range []string{filepath.Dir(home), filepath.Dir(filepath.Clean(operator)), "."} {
		if dir := unusedDir(filepath.Join(parent, name)); !asowner.Exposes(dir, key) {
			return dir
		}
	}
	return unusedDir(filepath.Join("/root", name))
}

// unusedDir adds a number to a name that is taken, such as after a rehearsal.
func unusedDir(name string) string {
	for dir, n := name, 2; ; n++ {
		if entries, _ := os.ReadDir(dir); len(entries) == 0 || IsEmptyVolume(dir) {
			return dir
		}
		dir = fmt.Sprintf("%s-%d", name, n)
	}
}

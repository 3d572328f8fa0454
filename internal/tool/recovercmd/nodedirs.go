package recovercmd

// A rebuild loses writes if it overlooks a survivor, so these functions find the nodes' directories
// by their keys. Neither the name nor the FORMAT file is enough: `node replace 2` creates node-2-5
// beside an outdated node-2, and the FORMAT of a node that was added later has no ID.
//
//  1. inspectAll reads each directory's keys, and notes a flaw such as a missing WAL.
//  2. findSurvivors matches those keys with the members. Directories with a current key go first.
//  3. objection says why any other directory does not count, and the command prints that.
//
// For example, node-2-5 has node 2's current key, so it counts, and node-2 is then passed over.
// This reads no WAL, and so gives only an estimate. The dry run of `recover quorum` decides what is lost.

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/node"
)

// nodeDir is what a node's directory says of itself.
type nodeDir struct {
	path    string
	id      int              // -1 if it does not say
	keys    []auth.PublicKey // its key and, during a key rotation, the next one
	version uint64           // of the cluster's directory that it has recorded
	idle    bool             // in that version, the node is a member of no group
	flaw    string           // why it is no survivor's, or ""
}

// NodeIn returns the ID of the node of a cluster whose directory this is, or -1.
func NodeIn(dir string, cluster wire.Digest) int {
	g, err := files.ReadGenesis(filepath.Join(dir, files.GenesisFile))
	if err != nil || g.ID() != cluster {
		return -1
	}
	d := inspect(dir, g)
	if d.flaw == neverRan { // a new member may get its seed before its first start
		d.identify(g)
	}
	return d.id
}

// nextKeyFile has the key that takes the place of a node's own during a key rotation.
const nextKeyFile = "next.pem"

const neverRan = "no node has ever run from it"

func inspect(dir string, g *client.Genesis) nodeDir {
	d := nodeDir{path: dir, id: -1}
	for _, name := range []string{files.FormatFile, files.KeyFile, nextKeyFile, files.EpochsFile, files.DirectoryFile, files.DirectoryLogFile} {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && !info.Mode().IsRegular() { // reading a FIFO would never end
			d.flaw = fmt.Sprintf("its %s is not a regular file", name)
			return d
		}
	}
	format, err := files.ReadFormat(dir)
	switch segments, _ := fs.Glob(os.DirFS(dir), "log/*.segment"); { // the pattern is valid
	case err != nil:
		d.flaw = fmt.Sprintf("its %s file is unreadable (%s)", files.FormatFile, health.OneLine(err.Error()))
		return d
	case format.Cluster != g.ID():
		d.flaw = "it belongs to another cluster"
		return d
	case !files.Exists(dir, files.KeyFile):
		d.flaw = "it has no " + files.KeyFile
	case len(segments) == 0:
		d.flaw = "it has no WAL"
	case !hasRun(dir, g):
		d.flaw = neverRan
	}
	if d.id = format.Node; d.flaw == "" {
		d.identify(g)
	}
	return d
}

// hasRun reports whether a node has ever started from a directory. One that was left behind when its
// node was installed elsewhere has an empty WAL, which would pass for the log of a node that never voted.
// LOCK proves nothing, because a dry run of an earlier release creates it too.
func hasRun(dir string, g *client.Genesis) bool {
	traces := []string{"evidence", "groups/*/evidence", "accusations", "reserve", "pid"}
	if g.Recovered == nil { // a restore or a rebuild creates the stores before the first start
		traces = append(traces, "rows", "groups")
	}
	return slices.ContainsFunc(traces, func(pattern string) bool {
		found, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
		return len(found) > 0
	})
}

// identify reads the keys, and what the recorded directory says of them.
func (d *nodeDir) identify(g *client.Genesis) {
	key, err := files.ReadKey(filepath.Join(d.path, files.KeyFile))
	if err != nil {
		if d.id < 0 { // otherwise it counts, and the dry run explains the error
			d.flaw = fmt.Sprintf("its key is unreadable (%s)", health.OneLine(err.Error()))
		}
		return
	}
	d.keys = []auth.PublicKey{auth.NewSigner(key).Public()}
	if next, err := files.ReadKey(filepath.Join(d.path, nextKeyFile)); err == nil {
		d.keys = append(d.keys, auth.NewSigner(next).Public())
	}
	if known, err := files.ReadDirectory(d.path, g); err == nil {
		if n := known.NodeOf(d.keys[0]); n != nil {
			d.id, d.version, d.idle = n.ID, known.Version, len(n.Groups) == 0
		}
	}
}

// inspectAll describes the directories in home that look like a node's, in the order of their names.
func inspectAll(home string, g *client.Genesis) (found []nodeDir) {
	entries, _ := os.ReadDir(home) // a home that cannot be listed offers no survivor
	for _, e := range entries {
		dir := filepath.Join(home, e.Name())
		if files.Exists(dir, files.FormatFile) || givenName.MatchString(e.Name()) {
			found = append(found, inspect(dir, g))
		}
	}
	return found
}

// givenName matches the names that init, node add and node replace give to a node's directory.
var givenName = regexp.MustCompile(`^node-\d+(-\d+)?$`)

// survivorDirs is the result of a search for the survivors' directories.
type survivorDirs struct {
	home   string
	byNode map[int]string
	later  []string // of nodes that became members after the newest version that this host knows
	passed []string // for each other directory, a sentence that says why it does not count
}

// findSurvivors assigns the directories in home to the nodes of s, apart from some that are excluded.
func findSurvivors(home string, g *client.Genesis, s *directory.Snapshot, excluded []int) survivorDirs {
	x := survivorDirs{home: home, byNode: map[int]string{}}
	var current, others []nodeDir
	for _, d := range inspectAll(home, g) {
		if at := slices.IndexFunc(s.Nodes, func(n *directory.Node) bool { return slices.Contains(d.keys, n.Key) }); at >= 0 {
			d.id = s.Nodes[at].ID
			current = append(current, d)
		} else {
			others = append(others, d)
		}
	}
	for _, d := range slices.Concat(current, others) {
		switch why, n := x.objection(d, s, excluded), s.Node(d.id); {
		case why != "":
			x.passed = append(x.passed, fmt.Sprintf("%s does not count, because %s", shell.Path(d.path), why))
		case n == nil || len(n.Groups) == 0:
			x.later = append(x.later, d.path)
		default:
			x.byNode[d.id] = d.path
		}
	}
	return x
}

// objection says why a directory does not count as a survivor's, or returns "".
func (x survivorDirs) objection(d nodeDir, s *directory.Snapshot, excluded []int) string {
	n, joined := s.Node(d.id), d.version > s.Version && !d.idle
	switch {
	case d.flaw != "":
		return d.flaw
	case n == nil && !joined:
		return "its key is not that of a known node"
	case slices.Contains(excluded, d.id):
		return fmt.Sprintf("a flag leaves node %d out", d.id)
	case n != nil && len(n.Groups) == 0 && !joined:
		return fmt.Sprintf("node %d is a member of no group", d.id)
	case n != nil && n.Destroyed():
		return fmt.Sprintf("the key of node %d is retired", d.id)
	case x.byNode[d.id] != "":
		return fmt.Sprintf("%s is the directory of node %d", shell.Path(x.byNode[d.id]), d.id)
	case n != nil && d.isSuperseded(s, n):
		return fmt.Sprintf("node %d has had a new key since", d.id)
	case !givenName.MatchString(filepath.Base(d.path)): // an old copy would pass for a complete log
		return fmt.Sprintf("its name suggests a copy; if node %d last ran from it, rename it to %s", d.id, founding.NodeDir(d.id))
	}
	return ""
}

// isSuperseded reports whether the directory has only former keys of its node, with which that has no seat.
func (d nodeDir) isSuperseded(s *directory.Snapshot, n *directory.Node) bool {
	return len(d.keys) > 0 && !slices.ContainsFunc(d.keys, func(key auth.PublicKey) bool {
		return !slices.Contains(n.Former, key) || slices.ContainsFunc(s.LiveGroups(), func(g *directory.Group) bool { return g.Seats.Of(key) >= 0 })
	})
}

// of returns the directory of a node, or the place for it.
func (x survivorDirs) of(id int) string {
	if dir := x.byNode[id]; dir != "" {
		return dir
	}
	return filepath.Join(x.home, founding.NodeDir(id))
}

// remarks has a line for each directory that is not that of a known member.
func (x survivorDirs) remarks() string {
	var text strings.Builder
	for _, dir := range x.later {
		fmt.Fprintf(&text, "  %s is of a node that joined after this host last saw the members; the dry run counts it\n", shell.Path(dir))
	}
	for _, sentence := range x.passed {
		text.WriteString("  " + sentence + "\n")
	}
	return text.String()
}

// emptyLogWarnings names the directories with empty logs in a rebuild that may lose writes.
func emptyLogWarnings(s *node.Salvaged) (warnings []string) {
	if s.Complete() { // a spare node's log is empty too
		return nil
	}
	for _, x := range s.Survivors {
		if x.EmptyLog {
			warnings = append(warnings, fmt.Sprintf("WARNING: the log in %s is empty, and does not count; if node %d ran from a copy of it, give the directory from that node's host instead", shell.Path(x.Dir), x.Node))
		}
	}
	return warnings
}

// leftOutWarnings names the members' directories that lie beside those of a rebuild which may lose writes.
func (r *NewCluster) leftOutWarnings(s *node.Salvaged) (warnings []string) {
	if s.Complete() {
		return nil
	}
	var homes []string
	for _, dir := range r.From {
		if home := filepath.Dir(filepath.Clean(dir)); !slices.Contains(homes, home) {
			homes = append(homes, home)
		}
	}
	for _, home := range homes {
		for _, d := range inspectAll(home, s.Genesis) {
			isGiven := func(x *node.Survivor) bool { return x.Node == d.id && !x.Replaced || filepath.Clean(x.Dir) == d.path }
			if d.flaw == "" && d.id >= 0 && !d.idle && !slices.Contains(r.faulty, d.id) && !slices.ContainsFunc(s.Survivors, isGiven) {
				warnings = append(warnings, fmt.Sprintf("WARNING: the directory of node %d was left out, and may have writes that the others lack; unless it is an old copy, add --from %s", d.id, shell.Path(d.path)))
			}
		}
	}
	return warnings
}

package recovercmd

import (
	"crypto/ed25519"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
)

// foundShop creates the directories of four nodes that have run in shop, below a new working directory.
func foundShop(t *testing.T) *client.Genesis {
	t.Chdir(t.TempDir())
	g, err := founding.Plan("shop", false, []string{"a", "b", "c", "d"})
	if err == nil {
		err = founding.Create("shop", g)
	}
	for id := range 4 {
		err = errors.Join(err, os.Mkdir(filepath.Join("shop", founding.NodeDir(id), "rows"), 0o700))
	}
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func TestSurvivorsIncludeAddedAndReplacedNodes(t *testing.T) {
	g := foundShop(t)
	known, err := files.ReadDirectory("shop/node-0", g)
	if err != nil {
		t.Fatal(err)
	}
	create := func(name string, id int, hasRun bool) auth.PublicKey {
		_, key, err := ed25519.GenerateKey(nil)
		if err = errors.Join(err, node.Create(filepath.Join("shop", name), g, id, key)); hasRun {
			err = errors.Join(err, os.Mkdir(filepath.Join("shop", name, "rows"), 0o700))
		}
		if err != nil {
			t.Fatal(err)
		}
		return auth.NewSigner(key).Public()
	}
	s := *known.Snapshot
	s.Nodes = slices.Clone(s.Nodes)
	for i, key := range []auth.PublicKey{create("node-4", -1, true), create("node-5", -1, false), create("node-6", -1, true)} {
		s.Nodes = append(s.Nodes, &directory.Node{ID: 4 + i, Identity: directory.Identity{Node: placement.Node{Key: key}}, Groups: []uint64{0}})
	}
	s.Nodes[6].Groups = nil
	replaced := *s.Nodes[2]
	replaced.Former, replaced.Key, s.Nodes[2] = []auth.PublicKey{replaced.Key}, create("node-2-5", 2, true), &replaced
	if err := errors.Join(os.RemoveAll("shop/node-0/log"), os.Rename("shop/node-1", "shop/node-1.old")); err != nil {
		t.Fatal(err)
	}

	dirs := findSurvivors("shop", g, &s, nil)
	if want := map[int]string{2: "shop/node-2-5", 3: "shop/node-3", 4: "shop/node-4"}; !maps.Equal(dirs.byNode, want) {
		t.Errorf("found %v, want %v", dirs.byNode, want)
	}
	text := nodeFates(&s, dirs, []int{2, 3, 4})
	for dir, why := range map[string]string{"node-0": "it has no WAL", "node-1.old": "its name suggests a copy", "node-2": "shop/node-2-5 is the directory of node 2",
		"node-5": "no node has ever run from it", "node-6": "node 6 is a member of no group"} {
		if want := "shop/" + dir + " does not count, because " + why; !strings.Contains(text, want) {
			t.Errorf("the text lacks %q:\n%s", want, text)
		}
	}
	words := (&repair{Program: &Program{Name: "tagma"}}).dryRun(dirs, []int{2, 3, 4})
	if got, want := strings.Join(words, " "), "tagma recover quorum --from shop/node-2-5 --from shop/node-3 --from shop/node-4"; got != want {
		t.Errorf("the dry run is %s, want %s", got, want)
	}
}

func TestRebuildThatMayLoseWritesNamesDirectoriesLeftOut(t *testing.T) {
	g := foundShop(t)
	if err := os.RemoveAll("shop/node-0"); err != nil {
		t.Fatal(err)
	}
	r := &NewCluster{From: []string{"shop/node-1/"}, faulty: []int{2}}
	s := &node.Salvaged{Genesis: g, Members: &placement.Configuration{Nodes: make([]placement.Node, 4)}, Survivors: []*node.Survivor{{Dir: r.From[0], Node: 1}}}
	if got := r.leftOutWarnings(s); len(got) != 1 || !strings.HasSuffix(got[0], "add --from shop/node-3") {
		t.Errorf("with one of two logs: %q", got)
	}
	r.faulty, s.Survivors = nil, append(s.Survivors, &node.Survivor{Dir: "shop/node-3", Node: 3})
	if got := r.leftOutWarnings(s); got != nil {
		t.Errorf("with enough logs: %q", got)
	}
}

// members returns the first directory of a cluster from foundShop, with a list of nodes that the test may change.
func members(t *testing.T, g *client.Genesis) *directory.Snapshot {
	known, err := files.ReadDirectory("shop/client", g)
	if err != nil {
		t.Fatal(err)
	}
	s := *known.Snapshot
	s.Nodes = slices.Clone(s.Nodes)
	return &s
}

func TestDirectoryThatInitLeftBehindIsNoSurvivor(t *testing.T) {
	g := foundShop(t)
	if err := errors.Join(os.Remove("shop/node-0/rows"), os.WriteFile("shop/node-0/LOCK", nil, 0o600)); err != nil { // as after a dry run
		t.Fatal(err)
	}
	if dirs := findSurvivors("shop", g, members(t, g), nil); len(dirs.byNode) != 3 || !strings.Contains(dirs.remarks(), "shop/node-0 does not count, because no node has ever run") {
		t.Errorf("found %v:\n%s", dirs.byNode, dirs.remarks())
	}
	s := &node.Salvaged{Members: members(t, g).Group(0).Seats.Members, Survivors: []*node.Survivor{{Dir: "shop/node-0", EmptyLog: true}, {Dir: "shop/node-3", Node: 3}}}
	if got := emptyLogWarnings(s); len(got) != 1 || !strings.HasPrefix(got[0], "WARNING: the log in shop/node-0 is empty") {
		t.Errorf("a rebuild warns %q", got)
	}
	s.Survivors = append(s.Survivors, &node.Survivor{Node: 2})
	if got := emptyLogWarnings(s); got != nil {
		t.Errorf("a rebuild that has every write warns %q", got)
	}
}

func TestJunkIsNoSurvivor(t *testing.T) {
	g := foundShop(t)
	const odd = "shop/a\n  tagma b"
	_, key, err := ed25519.GenerateKey(nil)
	if err = errors.Join(err, os.Mkdir(odd, 0o700), os.WriteFile(odd+"/FORMAT", make([]byte, 1<<16), 0o600), os.Symlink(os.DevNull, "shop/node-0/next.pem"),
		node.Create("shop/node-4", g, -1, key), os.Mkdir("shop/node-4/rows", 0o700), os.Chmod("shop/node-4/key.pem", 0o644)); err != nil {
		t.Fatal(err)
	}
	text := findSurvivors("shop", g, members(t, g), nil).remarks()
	if strings.Count(text, "\n") != 3 || !strings.Contains(text, "its next.pem is not a regular file") || !strings.Contains(text, "others may read this private key") {
		t.Error(text)
	}
}

func TestObjectionsToADirectory(t *testing.T) {
	g := foundShop(t)
	s, dirs := members(t, g), survivorDirs{}
	retired, rotated := auth.PublicKey{1}, *s.Nodes[1]
	rotated.Former, rotated.Key, s.Nodes[1] = []auth.PublicKey{retired, rotated.Key}, auth.PublicKey{2}, &rotated
	for name, c := range map[string]struct {
		d    nodeDir
		want string
	}{
		"joined later":             {nodeDir{id: 4, version: s.Version + 1}, ""},
		"registered later":         {nodeDir{id: 4, version: s.Version + 1, idle: true}, "its key is not that of a known node"},
		"unknown":                  {nodeDir{id: 4, version: s.Version}, "its key is not that of a known node"},
		"a later liar":             {nodeDir{id: 5, version: s.Version + 1}, "a flag leaves node 5 out"},
		"a former key":             {nodeDir{id: 1, keys: rotated.Former[:1]}, "node 1 has had a new key since"},
		"a former key with a seat": {nodeDir{id: 1, keys: rotated.Former[1:]}, ""},
	} {
		c.d.path = "shop/node-9"
		if got := dirs.objection(c.d, s, []int{5}); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	r := &repair{Program: &Program{Name: "tagma"}, report: repairReport{Groups: []groupPlan{{Loss: lossAll}}}}
	if got := strings.Join(r.dryRun(survivorDirs{later: []string{"shop/node-4"}}, nil), " "); got != "tagma recover quorum --from shop/node-4" {
		t.Errorf("with only a node that joined later, the dry run is %s", got)
	}
}

func TestNodeInKnowsANodeByItsKey(t *testing.T) {
	g := foundShop(t)
	format, err := files.ReadFormat("shop/node-2")
	format.Node = -1 // as for a node that was added later
	if err = errors.Join(err, os.WriteFile("shop/node-2/FORMAT", format.Encode(), 0o644), os.Remove("shop/node-2/rows")); err != nil {
		t.Fatal(err)
	}
	if own, foreign := NodeIn("shop/node-2", g.ID()), NodeIn("shop/node-2", [32]byte{1}); own != 2 || foreign != -1 {
		t.Errorf("it is node %d of its own cluster, and node %d of another", own, foreign)
	}
}

func TestPrintedCommandsUseTheDirectoriesThatCount(t *testing.T) {
	g := foundShop(t)
	conn, err := admin.Open(client.Options{Dir: "shop/client"})
	if err = errors.Join(err, os.Rename("shop/node-2", "shop/node-2-5")); err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s, r := members(t, g), &repair{Program: new(Program), cmd: new(cobra.Command), conn: conn, yes: true}
	r.options.Keys.Dir = "shop/client"
	if got := r.findSurvivors(s).of(2); got != "shop/node-2-5" {
		t.Errorf("the directory of node 2 is %s", got)
	}
	r.given.Destroyed, r.without, r.options.Faulty = []int{0}, []int{1}, []int{3}
	if got := r.findSurvivors(s).byNode; len(got) != 1 || got[2] == "" {
		t.Errorf("with three nodes named in flags, the survivors are %v", got)
	}
}

// A node that stops during a key rotation may have its seat under the key in next.pem.
func TestSurvivorIsKnownByItsNextKey(t *testing.T) {
	g := foundShop(t)
	next, err := files.ReadKey("shop/node-0/key.pem")
	if err = errors.Join(err, os.Rename("shop/node-0/key.pem", "shop/node-1/next.pem"), os.RemoveAll("shop/node-0")); err != nil {
		t.Fatal(err)
	}
	if got := inspect("shop/node-1", g).keys; len(got) != 2 || got[1] != auth.NewSigner(next).Public() {
		t.Errorf("the directory has the keys %v", got)
	}
}

func TestNodeOfAnotherClusterIsNoSurvivor(t *testing.T) {
	g := foundShop(t)
	format, err := files.ReadFormat("shop/node-2")
	format.Cluster[0]++
	if err = errors.Join(err, os.WriteFile("shop/node-2/FORMAT", format.Encode(), 0o644)); err != nil {
		t.Fatal(err)
	}
	dirs := findSurvivors("shop", g, members(t, g), nil)
	if want := "  shop/node-2 does not count, because it belongs to another cluster\n"; len(dirs.byNode) != 3 || dirs.remarks() != want {
		t.Errorf("found %v:\n%s", dirs.byNode, dirs.remarks())
	}
}

func TestReplacedDirectoryDoesNotStandForItsSuccessor(t *testing.T) {
	g := foundShop(t)
	if err := errors.Join(os.RemoveAll("shop/node-0"), os.RemoveAll("shop/node-3"), os.Rename("shop/node-2", "shop/node-2-5")); err != nil {
		t.Fatal(err)
	}
	r := &NewCluster{From: []string{"shop/node-1", "shop/node-2"}}
	s := &node.Salvaged{Genesis: g, Members: members(t, g).Group(0).Seats.Members,
		Survivors: []*node.Survivor{{Dir: r.From[0], Node: 1}, {Dir: r.From[1], Node: 2, Replaced: true}}}
	if got := r.leftOutWarnings(s); len(got) != 1 || !strings.HasSuffix(got[0], "add --from shop/node-2-5") {
		t.Errorf("the rebuild warns %q", got)
	}
}

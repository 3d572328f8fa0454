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

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/placement"
)

// foundShop creates the directories of four nodes in shop, below a new working directory.
func foundShop(t *testing.T) *client.Genesis {
	t.Chdir(t.TempDir())
	g, err := founding.Plan("shop", false, []string{"a", "b", "c", "d"})
	if err == nil {
		err = founding.Create("shop", g)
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
			err = errors.Join(err, os.WriteFile(filepath.Join("shop", name, "LOCK"), nil, 0o600))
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

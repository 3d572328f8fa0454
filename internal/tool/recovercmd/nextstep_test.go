package recovercmd

import (
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/tool/founding"
	"github.com/tagma-db/tagma/node"
)

func TestCommandAfterADryRun(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("rehearsed-recovered/node-0", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		from, dir string
		threshold int
		want      string
	}{
		{"my shop/node-1", "", 1, "--dir 'my shop-recovered' --yes"},
		{"shop/node-1", "new", 2, "--dir new --propose recover.txt"},
		{"shop/node-1", "rehearsed-recovered", 1, "--dir shop-recovered --yes"},
		{"rehearsed/node-1", "", 1, "--dir rehearsed-recovered-2 --yes"},
	} {
		r := &NewCluster{From: []string{c.from}, Dir: c.dir}
		if got := new(Program).afterDryRun(r, c.threshold); !strings.HasSuffix(got, c.want) {
			t.Errorf("got %s, want it to end in %s", got, c.want)
		}
	}
}

// The owner of one node does not have the new client directories, so any key might be a new one.
func TestKeyIsCalledKeptOnlyIfThatIsCertain(t *testing.T) {
	g, err := founding.Plan("shop", false, []string{"a", "b", "c", "d"})
	if err != nil {
		t.Fatal(err)
	}
	key := func(n int) string { return directorytest.Signer(n).Public().String() }
	for id := range g.Nodes {
		g.Nodes[id].Key = key(id)
	}
	g.Operators, g.Clients = []string{key(10)}, []string{key(11), key(12)}
	for kept, want := range map[int]int{1: 0, 2: 2} {
		text, err := founding.DescribeSuccessor(t.TempDir(), &node.Salvaged{Created: g, KeptKeys: kept})
		if err != nil || strings.Count(text, "(kept key)") != want {
			t.Errorf("with %d of 2 keys kept: %v\n%s", kept, err, text)
		}
	}
}

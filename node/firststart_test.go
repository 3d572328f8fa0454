package node_test

import (
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

// Whoever installs the nodes one after another would otherwise wait for ever at this one.
func TestFirstStartOutsideGroupZeroWaitsForNoPeer(t *testing.T) {
	g := testcluster.Genesis(5)
	g.Groups = []files.GenesisGroup{
		{ID: 0, Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Lo: 0, Hi: directory.Space / 2}}},
		{ID: 1, Nodes: []int{1, 2, 3, 4}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
	}
	reports := make(chan bool, 1)
	n, err := node.Start(node.Options{Dir: filepath.Join(testcluster.Create(t, g).Dir, "node-4"), Startup: func(started bool, _ string) {
		select {
		case reports <- started:
		default:
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	if !<-reports {
		t.Error("the node waits for its peers")
	}
	n.Stop()
	if err := n.Wait(); err != nil {
		t.Error(err)
	}
}

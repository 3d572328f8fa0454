package recovercmd

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/bubble"
)

// stoppedNotebooks returns a cluster that has acknowledged one write, and then stopped.
func stoppedNotebooks(t *testing.T, n *bubble.Network) *notebooks {
	c := newNotebooks(t, n, 0)
	c.start("same", "same", "same", "same")
	c.want(c.do("first"), "1 ")
	<-time.After(5 * time.Second) // in virtual time, so that every node has executed it
	c.StopAll()
	return c
}

func TestNotesAreAlwaysAnArrayInJSON(t *testing.T) {
	bubble.Run(t, func(t *testing.T, n *bubble.Network) {
		c := stoppedNotebooks(t, n)
		c.want(c.quorum("--from DIR/node-0 --from DIR/node-1 -w json"), `"complete":true`, `"notes":[]`)
		c.want(c.quorum("--from DIR/node-0 --accept-empty -w json"), `"complete":false`, `"WARNING: the directory of node 1 was left out`)
	})
}

// A rebuild or a restore gives each node its stores, so those do not show that the node has run.
func TestRebuiltDirectoryCountsOnlyOnceItsNodeHasRun(t *testing.T) {
	bubble.Run(t, func(t *testing.T, n *bubble.Network) {
		c := stoppedNotebooks(t, n)
		c.want(c.quorum("--from DIR/node-0 --from DIR/node-1 --dir DIR-new --yes"), "every acknowledged write is in it")
		home := c.Dir + "-new"
		c.StartDir(filepath.Join(home, "node-1"), c.options("same"))
		<-time.After(time.Second) // in virtual time
		c.StopAll()
		g, err := files.ReadGenesis(filepath.Join(home, "node-0", files.GenesisFile))
		if err != nil {
			t.Fatal(err)
		}
		for name, want := range map[string]string{"node-0": neverRan, "node-1": ""} {
			if got := inspect(filepath.Join(home, name), g).flaw; got != want {
				t.Errorf("%s has the flaw %q, want %q", name, got, want)
			}
		}
	})
}

package compat

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/examples/queue"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// checkConvicted checks a conviction with its proof, client keys that were added together, and a checked series.
func checkConvicted(c *operated) {
	t := c.t
	equal(t, pairs(t, connect(t, c.Dir, "default"), kv.Range{Interval: kv.Prefix([]byte("last"))}), "last=acknowledged")
	s := must(c.conn.Directory(t.Context()))
	if x := s.Convictions(); len(x) != 1 || x[0].Address != s.Node(2).Address || x[0].Charge != message.ChargeEquivocation {
		t.Errorf("the cluster has the convictions %+v", s.Convictions())
	}

	host := filepath.Join(c.Dir, "hosts", "web-1")
	equal(t, allPairs(t, host, "config"), "motd=two")

	checkEvidence(c, Convicted)
	c.continueSeries("series", 2)
	output(t, c.Dir, c.tagma, "backup", "ls", "series", "--check")
}

// checkEvidence requires that node 2 is still reported as lying, and that each node has kept its evidence and accusations
// unchanged. Those of a node, and the fixture's export, must still verify.
func checkEvidence(c *operated, f Fixture) {
	t, stored := c.t, Unpack(c.t, f)
	awaitVerdicts(t, c.tagma, c.Dir, "[{ok} {ok} {lying} {ok}]")
	archiveOf := func(node string) string {
		return files.PredecessorDir(filepath.Join(c.Dir, node), genesisOf(stored).ID())
	}
	for _, kind := range []string{"evidence", "accusations"} {
		for _, path := range must(fs.Glob(os.DirFS(stored), "node-*/"+kind+"/*")) {
			node, name, _ := strings.Cut(path, "/")
			kept, err := os.ReadFile(filepath.Join(archiveOf(node), name))
			if err != nil || !bytes.Equal(kept, must(os.ReadFile(filepath.Join(stored, path)))) {
				t.Errorf("%s is lost or changed (%v)", path, err)
			}
		}
	}
	for dir, items := range map[string]string{filepath.Join(c.Dir, "export"): "*.evidence", archiveOf("node-0"): "evidence/*"} {
		output(t, "", c.tagma, append([]string{"evidence", "verify", "--dir", dir}, must(filepath.Glob(filepath.Join(dir, items)))...)...)
	}
}

// checkQueue migrates and continues a service whose machine version was raised.
func checkQueue(t *testing.T, nodes *testcluster.Processes) {
	migrate(t, testcluster.Program(t, "examples/queue/cmd/queue"), nodes)
	if n, err := node.Start(node.Options{Dir: nodes.NodeDir(0), Machine: queue.FirstRelease()}); err == nil {
		n.Stop()
		t.Fatalf("a release without machine version 2 has opened the data (%v)", n.Wait())
	}
	c := serve(t, nodes, queue.New())
	for _, payload := range []string{"first", "second"} {
		job := must(queue.Claim.Call(t.Context(), c, queue.ClaimRequest{Seconds: 3600}))
		equal(t, []string{job.Payload}, payload)
		if payload == "second" { // it has only one attempt
			must(queue.Release.Call(t.Context(), c, queue.Ticket{ID: job.ID, Token: job.Token}))
		}
	}
	if got := must(queue.Stats.Call(t.Context(), c, struct{}{})); got != (queue.Counts{Claimed: 1, Failed: 1}) {
		t.Errorf("the queue has %+v", got)
	}
}

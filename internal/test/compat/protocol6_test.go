package compat

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/examples/queue"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// TestConvictedFixture opens a conviction with its proof, client keys that were added together, and a checked series.
func TestConvictedFixture(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startUnfinished(t, Convicted)
	equal(t, pairs(t, connect(t, c.Dir, "default"), kv.Range{Interval: kv.Prefix([]byte("last"))}), "last=acknowledged")
	s := must(c.conn.Directory(t.Context()))
	if x := s.StandingConvictions(2); s.Protocol() != 6 || len(x) == 0 || x[0].Charge != message.ChargeEquivocation || planner.RemovalsOf(s, 0).State(x[0]) != directory.RemovalNoSpare {
		t.Errorf("the fixture has protocol %d and the convictions %+v", s.Protocol(), s.Convictions())
	}

	host := filepath.Join(c.Dir, "hosts", "web-1")
	equal(t, allPairs(t, host, "config"), "motd=two")

	c.run("evidence", "export", filepath.Join(c.Dir, "export-again"))
	for _, export := range []string{"export", "export-again"} {
		items := must(filepath.Glob(filepath.Join(c.Dir, export, "*.evidence")))
		output(t, c.Dir, c.tagma, append([]string{"evidence", "verify", "--dir", export}, items...)...)
	}

	c.run("backup", filepath.Join(c.Dir, "series"), "--incremental", "--cache-dir", t.TempDir())
	output(t, c.Dir, c.tagma, "backup", "ls", "series", "--check")
	listSeries(t, c.Dir, "series", 3)
}

// TestQueueServiceFixture continues a service whose machine version was raised.
func TestQueueServiceFixture(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	nodes, _ := attachAtOwnPorts(t, QueueService)
	if n, err := node.Start(node.Options{Dir: nodes.NodeDir(0), Machine: queue.FirstRelease()}); err == nil {
		n.Stop()
		t.Fatalf("a release without machine version 2 has opened the data (%v)", n.Wait())
	}
	n := must(node.Start(node.Options{Dir: nodes.NodeDir(0), Machine: queue.New()}))
	t.Cleanup(func() {
		n.Stop()
		check(t, n.Wait())
	})
	c := testcluster.Connect(t, client.Options{Dir: nodes.Dir, Timeout: 2 * time.Minute})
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

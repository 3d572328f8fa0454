package compat

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// Sixteen nodes are listed host by host, so group 0 starts on one. Once the cluster has settled, every group
// serves without each host in turn, and the histories stay linearizable while all nodes of one host lie.
func TestSixteenNodesOnFourHosts(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	const hosts, each, keyspaces = 4, 4, 64
	tagma, dir := testcluster.Tagma(t), filepath.Join(t.TempDir(), "cluster")
	args, port := []string{"init", "--dir", dir, "--demo", "--group-size", "4"}, testport.Range(t, hosts*each)
	var nodesOn [hosts][]int
	for id := range hosts * each {
		nodesOn[id/each] = append(nodesOn[id/each], id)
		args = append(args, "--node", fmt.Sprintf("127.0.0.%d:%d", 2+id/each, port+id))
	}
	cli := testcluster.NewCLI(t, tagma, "TAGMA_DIR="+dir)
	cli.Expect(0, `WARNING: host "127.0.0.2" has 4 of the 4 replicas of group 0`, args...)
	processes := testcluster.Attach(t, dir)
	processes.StartAll(tagma)
	c := operate(t, processes)
	s := c.await("the groups to spread", planner.Settled)
	awaitReport := func(code int, want string) {
		t.Helper()
		testcluster.Await(t, func() error { return cli.Run("status").Check(code, want) })
	}
	awaitReport(0, "host outage")

	owners := map[uint64]bool{}
	for i := range keyspaces {
		owners[s.Owner(fmt.Append(nil, "counter-", i)).ID] = true
	}
	if len(owners) != len(s.LiveGroups()) {
		t.Fatalf("the counters lie in %d of %d groups", len(owners), len(s.LiveGroups()))
	}
	load := startCounters(t, dir, keyspaces, 2)
	useEveryGroup := func(after string) {
		t.Helper()
		for i := 0; i < keyspaces && !t.Failed(); i++ {
			load.call(i, true)
			load.call(i, false)
		}
		if t.Failed() {
			t.Fatalf("a group does not serve after %s", after)
		}
		load.progress(after)
	}
	if text := cli.Output("status"); !strings.Contains(text, "host outage: survived") || !strings.Contains(text, "host compromise: survived") {
		t.Fatalf("status says:\n%s", text)
	}
	for host, ids := range nodesOn {
		c.Kill(ids...)
		useEveryGroup(fmt.Sprint("the loss of nodes ", ids))
		awaitReport(4, fmt.Sprintf(`host "127.0.0.%d" is down`, 2+host))
		for _, id := range ids {
			c.Start(id, tagma)
		}
		awaitReport(0, "host outage: survived")
	}

	c.Kill(nodesOn[0]...)
	for _, id := range nodesOn[0] {
		c.Start(id, tagma, "--byzantine", "lie")
	}
	awaitReport(4, "lying")
	useEveryGroup("the lies of a whole host")
	load.verify()
}

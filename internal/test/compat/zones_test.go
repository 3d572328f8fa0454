//go:build scaleout

package compat

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

const zones = 3

// TestScaleOutToThreeZones follows docs/operating/plan.md#zones. A cluster of the last release with
// groups of four is upgraded and resized, and then loses each zone. Its clients, which are updated before
// the new protocol is enabled, keep writing, reading and watching, and none of their calls may fail.
func TestScaleOutToThreeZones(t *testing.T) {
	for _, nodes := range []int{6, 9} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) { resizeToThreeZones(t, nodes) })
	}
}

func resizeToThreeZones(t *testing.T, nodes int) {
	released, began := NewestRelease.Binary(t), time.Now()
	processes := testcluster.NewCLI(t, released).Init(filepath.Join(t.TempDir(), "cluster"), nodes, "--zones", "a,b,c", "--group-size", "4", "--clients", "2")
	processes.StartAll(released)
	c := operate(t, processes)
	output(t, "", released, "table", "create", "orders", "--shards", "4", "--dir", c.Dir, "--timeout", "1m")
	gateway, transactions := startGateway(t, released, filepath.Join(c.Dir, "client-1"), "orders"), startTransactions(t, released, c.Dir)
	verifyWatcher := gateway.watch(t)
	progress := func(after string) {
		t.Helper()
		gateway.awaitProgress(t)
		t.Logf("%v: %s", time.Since(began).Round(time.Second), after)
	}
	for id := range nodes {
		c.Stop(id)
		c.Start(id, c.tagma)
		c.awaitReplicas(4)
	}
	gateway.stop()
	verifyWatcher()
	loads{gateway, transactions}.update(c.tagma)
	verifyWatcher = gateway.watch(t)
	c.run("upgrade", "--yes")
	progress("upgraded")

	c.run("group", "resize", "6")
	c.await("two members of each group in each zone", func(s *directory.Snapshot) bool {
		return planner.Settled(s) && !slices.ContainsFunc(s.LiveGroups(), func(g *directory.Group) bool {
			var seats [zones]int
			for _, id := range g.Seats.Nodes {
				seats[id%zones]++
			}
			return seats != [zones]int{2, 2, 2}
		})
	})
	c.awaitReplicas(6)
	progress("resized")

	for zone := range zones {
		var ids []int
		for id := zone; id < nodes; id += zones {
			ids = append(ids, id)
		}
		c.Kill(ids...)
		progress(fmt.Sprint("killed the nodes ", ids))
		for _, id := range ids {
			c.Start(id, c.tagma)
		}
		c.awaitReplicas(6)
	}
	gateway.stopAndVerify(t)
	verifyWatcher()
	transactions.stopAndVerify(t)
	c.requireNoEvidence()
}

// awaitReplicas waits until every group has so many replicas, and all are ok.
func (c *operated) awaitReplicas(n quorum.Size) {
	c.t.Helper()
	want := slices.Repeat([]verdict{{"ok"}}, int(n))
	awaitStatus(c.t, c.tagma, c.Dir, fmt.Sprint("healthy groups of ", n), func(groups []groupStatus[verdict], _ int) bool {
		return !slices.ContainsFunc(groups, func(g groupStatus[verdict]) bool { return !slices.Equal(g.Replicas, want) })
	})
}

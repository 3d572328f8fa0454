//go:build scaleout

package compat

import (
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// These tests run twelve node processes; `make scale-out` runs them.

// spread waits until exactly so many nodes hold data, and the planner has nothing left to do.
func (c *operated) spread(nodes int) *directory.Snapshot {
	c.t.Helper()
	return c.spreadWithin(nodes, 1.101)
}

// spreadWithin is spread with a bound on the busiest node's load over the mean.
func (c *operated) spreadWithin(nodes int, most float64) *directory.Snapshot {
	c.t.Helper()
	began, load := time.Now(), map[int]uint64{}
	s := c.await(fmt.Sprint("data on ", nodes, " nodes"), func(s *directory.Snapshot) bool {
		clear(load)
		for _, g := range s.LiveGroups() {
			for _, id := range g.Seats.Nodes {
				load[id] += g.Ranges.Size()
			}
		}
		return len(load) == nodes && planner.Settled(s)
	})
	ratio := float64(slices.Max(slices.Collect(maps.Values(load)))) * float64(nodes) / (4 * directory.Space)
	if ratio > most {
		c.t.Errorf("the busiest node has %.3f times the mean load", ratio)
	}
	c.t.Logf("%d groups on %d nodes after %v and %d moves in all; max/mean load %.3f", len(s.LiveGroups()), nodes, time.Since(began).Round(time.Second), s.Head.Moves, ratio)
	return s
}

func (c *operated) growAndDrain(load *counters) {
	for _, nodes := range []int{8, 12} {
		c.add(nodes-4, nodes-1)
		c.spread(nodes)
		load.progress(fmt.Sprint("growing to ", nodes))
	}
	c.run("node", "drain", "1", "6", "--force")
	if s := c.spread(10); len(s.Nodes[1].Groups)+len(s.Nodes[6].Groups) > 0 {
		c.t.Fatal("a drained node has a seat")
	}
	c.Stop(1, 6)
	load.progress("draining two")
}

func TestScaleOutFromTheRelease(t *testing.T) {
	c := migrated(t, Clean)
	load := startCounters(t, c.Dir, 200, 8)
	c.run("config", "set", "rebalance", "on")
	c.run("config", "set", "probe-interval", "1s")
	c.run("config", "set", "evict-after", "5s")
	c.growAndDrain(load)
	victim := c.spread(10).Groups[0].Seats.Nodes[0]
	c.Kill(victim)
	const standingIn = 1.101 + 0.25 // some nodes hold a fifth seat
	if n := c.spreadWithin(9, standingIn).Nodes[victim]; n.State != directory.Evicted || len(n.Groups) > 0 {
		t.Fatalf("the dead node is %s, in groups %v", n.State, n.Groups)
	}
	c.run("node", "remove", fmt.Sprint(victim), "--force")
	c.spread(9)
	load.progress("an eviction")
	load.verify()
	checkContents(t, c.Dir)
}

// founded starts a new demo cluster with groups of four, in which some nodes lie. It does not remove them,
// so that they take part in its changes.
func founded(t *testing.T, nodes int, liars ...int) *operated {
	flags := []string{"--demo", "--group-size", "4"}
	if len(liars) > 0 {
		flags = append(flags, "--set", "remove-liars=off")
	}
	c := testcluster.NewCLI(t, testcluster.Tagma(t)).Init(filepath.Join(t.TempDir(), "cluster"), nodes, flags...)
	for id := range nodes {
		if slices.Contains(liars, id) {
			c.Start(id, testcluster.Tagma(t), "--byzantine", "lie")
		} else {
			c.Start(id, testcluster.Tagma(t))
		}
	}
	return operate(t, c)
}

func TestScaleOutWithALiar(t *testing.T) {
	c := founded(t, 4, 2)
	load := startCounters(t, c.Dir, 200, 8)
	c.growAndDrain(load)
	load.verify()
}

// putRandom writes count keys with incompressible values in one request.
func putRandom(t *testing.T, keyspace *client.Client, first, count, size int) {
	var txn kv.Txn
	for i := range count {
		value := make([]byte, size)
		_, _ = rand.Read(value) // never fails
		txn.Then = append(txn.Then, kv.Put{Key: fmt.Append(nil, first+i), Value: value})
	}
	_, _, err := keyspace.Txn(t.Context(), txn)
	check(t, err)
}

// TestScaleOutPauses prints the longest write while 200 MB move, and while a replica of them is rebuilt.
func TestScaleOutPauses(t *testing.T) {
	const keys, size = 50_000, 4000
	c := founded(t, 8)
	c.run("config", "set", "rebalance", "off")
	load := startCounters(t, c.Dir, 1, 4)
	for first := 0; first < keys; first += 100 {
		putRandom(t, load.keyspaces[0], first, 100, size)
	}
	load.progress("loading 200 MB")
	s, began := c.spread(8), time.Now()
	target := s.Groups[(s.Owner([]byte("counter-0")).ID+1)%s.Head.NextGroup]
	c.run("keyspace", "move", "counter-0", fmt.Sprint(target.ID), "--wait")
	load.progress(fmt.Sprint("moving it in ", time.Since(began).Round(time.Second)))
	began = time.Now()
	c.run("node", "drain", fmt.Sprint(target.Seats.Nodes[0]), "--wait", "--force")
	load.progress(fmt.Sprint("replacing its primary in ", time.Since(began).Round(time.Second)))
	load.verify()
	all, _, err := load.keyspaces[0].Range(t.Context(), kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, CountOnly: true})
	if check(t, err); all.Count != keys+1 {
		t.Fatalf("%d keys are left of %d", all.Count, keys+1)
	}
}

// TestScaleOutCPU prints the busiest node's CPU time per write. One caller sends requests
// of 16 puts to 1,000 keyspaces in turn, so batches have the same size in both clusters.
func TestScaleOutCPU(t *testing.T) {
	const requests, puts = 6000, 16
	for _, nodes := range []int{4, 12} {
		c := founded(t, nodes)
		root, err := client.Open(client.Options{Dir: c.Dir, Timeout: time.Minute})
		check(t, err)
		for i := range requests {
			putRandom(t, root.Keyspace(fmt.Sprint(i%1000)), 0, puts, 128)
		}
		root.Close()
		var busiest time.Duration
		for id := range nodes {
			c.Kill(id)
			state := c.Node(id).Cmd.ProcessState
			busiest = max(busiest, state.UserTime()+state.SystemTime())
		}
		t.Logf("%d nodes: %v of CPU per write on the busiest", nodes, busiest/(requests*puts))
	}
}

package planner_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

func host(n *directory.Node) string { return directory.Host(n.Address) }

// hostByHost returns the hosts of nodes that are listed one host after the other.
func hostByHost(sizes ...int) (hostOf []int) {
	for at, nodes := range sizes {
		hostOf = append(hostOf, slices.Repeat([]int{at}, nodes)...)
	}
	return hostOf
}

func onHosts(t *testing.T, size int, sizes ...int) cluster {
	hostOf := hostByHost(sizes...)
	return start(t, scalesim.Options{Nodes: len(hostOf), GroupSize: size, HostOf: hostOf})
}

func (c cluster) onHostOf(id int) (ids []int) {
	for _, n := range c.Nodes {
		if host(n) == host(c.Nodes[id]) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// expectPerHost settles the cluster, and checks the most members of a group on one host.
func (c cluster) expectPerHost(most int) {
	c.Helper()
	c.settle()
	if got := c.mostInOne(host); got > most || !planner.Settled(c.Snapshot) {
		c.Fatalf("a host has %d members of a group, want a settled cluster with at most %d", got, most)
	}
}

// advance plans and steps for some rounds, and checks after each that no host has more than f members of a group.
func (c cluster) advance(rounds int) {
	c.Helper()
	for ; rounds > 0 && (len(c.plan()) > 0 || c.Answer(c.Groups...)); rounds-- {
		if got := c.mostInOne(host); got > quorum.Size(c.Head.GroupSize).F() {
			c.Fatalf("during a change, a host has %d members of a group", got)
		}
	}
}

func TestHostGetsFMembers(t *testing.T) {
	for _, x := range []struct {
		size    int
		hosts   []int
		balance float64
	}{
		{4, []int{4, 4, 4, 4}, 1.1}, {4, []int{2, 2, 2, 2, 2}, 1.1}, {4, slices.Repeat([]int{8}, 12), 1.1}, {7, []int{4, 4, 4, 4}, 1.15},
		{6, []int{3, 3, 3, 3, 3, 3}, 1.1}, {4, []int{6, 2, 2, 1}, 2.75}, {4, []int{2, 1, 1, 1}, 1.25},
	} {
		t.Run(fmt.Sprint(x.size, x.hosts), func(t *testing.T) {
			c, f := onHosts(t, x.size, x.hosts...), quorum.Size(x.size).F()
			first := *c.Snapshot
			first.Groups = first.Groups[1:] // group 0 starts on the first nodes
			if got := (cluster{&scalesim.Cluster{Snapshot: &first}, t}).mostInOne(host); got > f {
				t.Errorf("the layout gives a host %d members of a group", got)
			}
			if c.expectPerHost(f); c.MaxOverMean() > x.balance+0.001 {
				t.Errorf("max/mean is %.3f", c.MaxOverMean())
			}
		})
	}
}

func TestHostsChangeNoPlanWhileTheRuleIsOff(t *testing.T) {
	for name, x := range map[string]struct {
		size  int
		hosts []int
		same  bool
	}{
		"one host":        {4, []int{12}, true},
		"three hosts":     {4, []int{4, 4, 4}, true},
		"five for six":    {6, []int{3, 3, 2, 2, 2}, true},
		"groups of three": {3, []int{3, 3, 3, 3}, true},
		"four hosts":      {4, []int{3, 3, 3, 3}, false},
	} {
		c := start(t, scalesim.Options{Nodes: 12, GroupSize: x.size})
		c.must(c.Drain(0))
		want := planner.Next(c.Snapshot, c.Now)
		var moves directory.SetAddresses
		for id, at := range hostByHost(x.hosts...) {
			moves.Nodes = append(moves.Nodes, directory.NodeAddress{Node: id, Address: fmt.Sprintf("host-%d:%d", at, id)})
		}
		c.run(&moves)
		for c.Answer(c.Groups...) {
		}
		if got := planner.Next(c.Snapshot, c.Now); reflect.DeepEqual(got, want) != x.same {
			t.Errorf("%s: the plans are equal: %t", name, !x.same)
		}
	}
}

// Host 0 has all nodes of two zones or organisations, so a group can only spread over hosts at their cost.
func TestHostsRankAfterOrganisationsAndZones(t *testing.T) {
	hostOf := []int{0, 0, 1, 2, 0, 0, 3, 4, 0, 0, 1, 2}
	for _, x := range []struct {
		options scalesim.Options
		domain  func(*directory.Node) string
	}{{scalesim.Options{Zones: 4}, zone}, {scalesim.Options{Organisations: 4}, organisation}} {
		x.options.Nodes, x.options.HostOf = len(hostOf), hostOf
		c := start(t, x.options)
		if c.expectPerHost(2); c.mostInOne(x.domain) != 1 {
			t.Errorf("%+v: a domain has %d members of a group", x.options, c.mostInOne(x.domain))
		}
	}
	c := start(t, scalesim.Options{Nodes: 18, GroupSize: 6, HostOf: hostByHost(3, 3, 3, 3, 3, 3),
		ZoneOf: slices.Concat(slices.Repeat([]string{"a"}, 6), slices.Repeat([]string{"b"}, 6), slices.Repeat([]string{"c"}, 6))})
	c.expectSpread(2)
	c.expectPerHost(1)
}

func TestLostHostIsRebuiltAndItsReturnRestoresTheSpread(t *testing.T) {
	for _, hosts := range [][]int{{4, 4, 4, 4}, {2, 2, 2, 1}, {8, 8, 8, 8}, {3, 3, 3, 3, 3}, {2, 2, 2, 4}} {
		t.Run(fmt.Sprint(hosts), func(t *testing.T) {
			c := onHosts(t, 4, hosts...)
			c.expectPerHost(1)
			lost := c.onHostOf(len(c.Nodes) - 1)
			c.health(directory.Down, lost...)
			for _, id := range lost {
				c.health(directory.Evict, id)
				if c.settle(); len(c.Nodes[id].Groups) > 0 {
					t.Fatalf("node %d is %v, and still in groups %v", id, c.Nodes[id].State, c.Nodes[id].Groups)
				}
			}
			c.expectPerHost(6 - len(hosts)) // with three hosts left, one has two members
			rebuilt := c.Copied
			for _, id := range lost {
				c.health(directory.Up, id)
				c.settle()
			}
			c.expectPerHost(1)
			if back := float64(c.Copied-rebuilt) / directory.Space; back > maxRepair {
				t.Errorf("the return copied %.2f of the hash space", back)
			}
		})
	}
}

// A host fails, or one of its nodes, while drains are under way whose successors are on any host. The time
// until each eviction also makes the learners late.
func TestNoRepairCrowdsAHostWhileOneIsSpare(t *testing.T) {
	for seed := range uint64(150) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			c := onHosts(t, 4, 3, 3, 3, 3, 3)
			c.expectPerHost(1)
			c.must(c.Drain(random.IntN(3), 3+random.IntN(3), 6+random.IntN(3)))
			c.advance(1 + random.IntN(3))
			lost := c.onHostOf(random.IntN(len(c.Nodes)))[:1+random.IntN(3)]
			c.health(directory.Down, lost...)
			for _, id := range lost {
				c.advance(random.IntN(3))
				c.health(directory.Evict, id)
			}
			c.advance(2000)
			c.health(directory.Up, lost...)
			c.advance(2000)
			c.Now += 100 * c.Policy.Settings.EvictAfter // the pauses of late learners end
			c.expectPerHost(1)
		})
	}
}

func BenchmarkPlanOnHosts(b *testing.B) {
	for _, each := range []int{1, 16} {
		b.Run(fmt.Sprint(each, " of 48000 nodes on each"), func(b *testing.B) {
			const nodes = 48_000
			c, err := scalesim.New(scalesim.Options{Nodes: nodes, GroupSize: 4, Zones: 10, HostOf: hostByHost(slices.Repeat([]int{each}, nodes/each)...)}, nil)
			if err != nil {
				b.Fatal(err)
			}
			if err := c.Add(1); err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				planner.Next(c.Snapshot, c.Now)
			}
		})
	}
}

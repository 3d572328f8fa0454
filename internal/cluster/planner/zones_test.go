package planner_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

func (c cluster) zonesOf(g *directory.Group) (zones []string) {
	for _, id := range g.Seats.Nodes {
		zones = append(zones, c.Nodes[id].Zone)
	}
	return zones
}

// expectSpread settles the cluster, and checks the most members of a group in one zone, and the order of primaries.
func (c cluster) expectSpread(most int) {
	c.Helper()
	c.settle()
	if got := c.mostInOne(zone); got != most || !planner.Settled(c.Snapshot) {
		c.Fatalf("a zone has %d members of a group, want a settled cluster with %d", got, most)
	}
	for _, g := range c.LiveGroups() {
		zones := c.zonesOf(g)
		if len(zones) != c.Head.GroupSize {
			c.Fatalf("group %d has nodes %v", g.ID, g.Seats.Nodes)
		}
		for seat, name := range zones {
			if most <= g.Seats.Size().Outages() && name == zones[(seat+1)%len(zones)] {
				c.Fatalf("the primaries of group %d are in %v", g.ID, zones)
			}
		}
	}
}

// settleWithin settles the cluster, and checks after every step that no zone has more members of a group.
func (c cluster) settleWithin(most int) {
	c.Helper()
	for len(c.plan()) > 0 || c.Answer(c.Groups...) {
		if got := c.mostInOne(zone); got > most {
			c.Fatalf("during a change, a zone has %d members of a group", got)
		}
	}
}

func (c cluster) inZone(name string) (ids []int) {
	for _, n := range c.Nodes {
		if n.Zone == name {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

func TestZoneGetsFMembersIfItCanAndElseWhatAnOutageAllows(t *testing.T) {
	for _, x := range []struct {
		size  int
		zones []int
		most  int
	}{
		{6, []int{2, 2, 2}, 2}, {6, []int{3, 2, 2}, 2}, {6, []int{3, 3, 2}, 2}, {6, []int{4, 3, 3}, 2}, {6, []int{4, 4, 3}, 2},
		{6, []int{9, 4, 2}, 2}, {6, []int{6, 2, 2, 1}, 2}, {6, []int{5, 2, 2, 2, 1, 1}, 1},
		{9, []int{7, 4, 3}, 3}, {9, []int{7, 4, 3, 3}, 3}, {9, []int{7, 4, 3, 3, 2}, 2},
		{4, []int{6, 2, 2, 1}, 1}, {7, []int{6, 3, 3, 2}, 2},
		{6, []int{4, 4}, 3}, {7, []int{4, 4, 4}, 3}, // too few zones
	} {
		t.Run(fmt.Sprint(x.size, x.zones), func(t *testing.T) {
			inZones(t, x.size, x.zones...).expectSpread(x.most)
		})
	}
}

func TestLayoutSurvivesTheOutageOfEachOfThreeZones(t *testing.T) {
	for _, size := range []int{6, 9} {
		for nodes := size; nodes <= 40; nodes++ {
			c := start(t, scalesim.Options{Nodes: nodes, GroupSize: size, Zones: 3})
			if c.expectSpread(size / 3); c.Head.Plans != 0 {
				t.Errorf("%d nodes, groups of %d: the planner has changed the layout", nodes, size)
			}
		}
	}
}

// Group 0 starts on the first nodes, whatever their zones.
func TestZonesMayBeListedInAnyOrder(t *testing.T) {
	const nodes = 7
	for order := range 3 * 3 * 3 * 3 * 3 * 3 { // the last node's zone is fixed, because the names do not matter
		zones, counts := make([]string, nodes), make([]int, 3)
		for id, rest := 0, order; id < nodes; id, rest = id+1, rest/3 {
			zones[id] = fmt.Sprint(rest % 3)
			counts[rest%3]++
		}
		if slices.Min(counts) >= 2 {
			start(t, scalesim.Options{Nodes: nodes, GroupSize: 6, ZoneOf: zones}).expectSpread(2)
		}
	}
}

// An organisation can lie as one, so the second tolerance does not apply to it.
func TestOrganisationGetsFMembersBesideThreeZones(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 21, GroupSize: 6, Zones: 3, Organisations: 7})
	c.must(c.Add(5))
	if c.expectSpread(2); c.mostInOne(organisation) != 1 {
		t.Errorf("an organisation has %d members of a group", c.mostInOne(organisation))
	}
}

func TestResizeToSixSpreadsOverThreeZones(t *testing.T) {
	for _, zones := range [][]int{{2, 2, 2}, {3, 2, 2}, {3, 3, 3}, {4, 4, 4}, {5, 4, 4}, {6, 5, 4}, {23, 23, 23}} {
		t.Run(fmt.Sprint(zones), func(t *testing.T) {
			c := inZones(t, 4, zones...)
			most := c.mostInOne(zone)
			c.run(&directory.Resize{Size: 6})
			c.settleWithin(most)
			c.expectSpread(2)
			t.Logf("copied %.2f of the hash space; max/mean %.2f", float64(c.Copied)/directory.Space, c.MaxOverMean())
		})
	}
}

func TestEveryStepKeepsTheSpread(t *testing.T) {
	for drained := range 9 {
		c := inZones(t, 6, 3, 3, 3)
		c.must(c.Drain(drained, (drained+1)%9, (drained+5)%9)) // one of each zone
		c.settleWithin(2)
		c.expectSpread(2)
	}
	c := start(t, scalesim.Options{Nodes: 6, GroupSize: 6, Zones: 3})
	c.must(c.Add(12))
	c.settleWithin(2)
	c.expectSpread(2)
}

func TestSeatsAreReordered(t *testing.T) {
	const want = "[a c b a b c]"
	o := scalesim.Options{Nodes: 6, GroupSize: 6, ZoneOf: []string{"a", "a", "b", "b", "c", "c"}}
	named := start(t, o) // the directory's own rule, which is a replicated result
	named.Edit(func(d *directory.Directory) {
		named.must(d.Apply(directory.Plan{&directory.SetMembers{Nodes: named.Groups[0].Seats.Nodes}}))
	})
	if named.Answer(named.Groups...); fmt.Sprint(named.zonesOf(named.Groups[0])) != want {
		t.Errorf("naming the members puts the seats in %v", named.zonesOf(named.Groups[0]))
	}
	c := start(t, o)
	c.run(&directory.Configure{Name: "rebalance", Value: "off"})
	if c.settle(); c.Head.Plans != 0 {
		t.Error("the planner acted with rebalancing off")
	}
	c.run(&directory.Configure{Name: "rebalance", Value: "on"})
	if c.plan(); planner.WhyMembers(c.Snapshot, c.Groups[0]) != "consecutive primaries share a zone" {
		t.Errorf("the reason is %q", planner.WhyMembers(c.Snapshot, c.Groups[0]))
	}
	if c.settle(); fmt.Sprint(c.zonesOf(c.Groups[0])) != want || c.Copied != 0 {
		t.Errorf("the seats are in %v, after %d positions were copied", c.zonesOf(c.Groups[0]), c.Copied)
	}
}

// The new epoch could start with a primary that is down.
func TestSeatsAreNotReorderedWhileAMemberIsDown(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 6, GroupSize: 6, ZoneOf: []string{"a", "a", "b", "b", "c", "c"}})
	c.plan()
	c.health(directory.Down, 3)
	if c.settle(); c.Groups[0].Seats.Members.Epoch != 0 {
		t.Errorf("the seats are in %v", c.zonesOf(c.Groups[0]))
	}
	c.health(directory.Up, 3)
	if c.expectSpread(2); c.Groups[0].Seats.Members.Epoch != 1 {
		t.Errorf("the group is in epoch %d", c.Groups[0].Seats.Members.Epoch)
	}
}

func TestLostZoneIsRebuiltAndItsReturnRestoresTheSpread(t *testing.T) {
	for _, zones := range [][]int{{3, 3, 3}, {4, 4, 4}, {5, 4, 4}, {3, 5, 6}, {8, 4, 3}, {22, 22, 22}} {
		t.Run(fmt.Sprint(zones), func(t *testing.T) {
			c := inZones(t, 6, zones...)
			lost, groups, before := c.inZone("zone-0"), c.Head.NextGroup, c.Copied
			c.health(directory.Down, lost...)
			for _, id := range lost {
				c.health(directory.Evict, id)
				if c.settle(); len(c.Nodes[id].Groups) > 0 {
					t.Fatalf("node %d is %v, and still in groups %v", id, c.Nodes[id].State, c.Nodes[id].Groups)
				}
			}
			c.expectSpread(3)
			rebuilt, balance := c.Copied, c.MaxOverMean()
			for _, id := range lost {
				c.health(directory.Up, id)
				c.settle()
			}
			c.expectSpread(2)
			const own = 2 * directory.Space
			repair, back := float64(rebuilt-before)/own, float64(c.Copied-rebuilt)/own
			t.Logf("the repair copied %.2f of the zone's data and left max/mean at %.2f; the return %.2f and %.2f", repair, balance, back, c.MaxOverMean())
			if max(repair, back) > maxRepair || c.Head.NextGroup != groups {
				t.Errorf("want at most %.1f, and no new group; got %d", maxRepair, c.Head.NextGroup-groups)
			}
		})
	}
}

func TestNewNodesInALostZoneRestoreTheSpread(t *testing.T) {
	for _, x := range []struct {
		size, most int
		zones      []int
	}{{6, 2, []int{3, 3, 3}}, {6, 2, []int{3, 5, 6}}, {4, 1, []int{3, 3, 3, 3}}} {
		t.Run(fmt.Sprint(x.size, x.zones), func(t *testing.T) {
			c := inZones(t, x.size, x.zones...)
			lost := c.inZone("zone-0")
			for range 2 { // the successors fail too
				c.health(directory.Down, lost...)
				for _, id := range lost {
					c.health(directory.Evict, id)
					c.settle()
				}
				c.successors(lost...)
				c.expectSpread(x.most)
				lost = c.inZone("zone-0")[len(c.inZone("zone-0"))-len(lost):]
			}
		})
	}
}

func TestOnlyOneZoneIsExemptFromTheLimitOnEvictions(t *testing.T) {
	for name, x := range map[string]struct {
		size   int
		others bool // a member of the node's groups in another zone is down too
		want   directory.NodeState
	}{
		"five of thirteen":       {6, false, directory.Evicted},
		"and one elsewhere":      {6, true, directory.Active},
		"groups without quorums": {4, false, directory.Active},
	} {
		c := start(t, scalesim.Options{Nodes: 13, GroupSize: x.size, Zones: 3})
		down := c.inZone("zone-0")
		if x.others {
			down = slices.Replace(down, 1, 2, 1) // group 0 keeps its quorum, with nodes 0 and 1 down
		}
		c.health(directory.Down, down...)
		foreseen := c.Accepts(c.Nodes[0], directory.Evict, c.Now+c.Policy.Settings.EvictAfter)
		if c.health(directory.Evict, 0); c.Nodes[0].State != x.want || foreseen != (x.want == directory.Evicted) {
			t.Errorf("%s: node 0 is %v, and a copy of the directory would evict it: %t", name, c.Nodes[0].State, foreseen)
		}
	}
}

func TestNodesWithoutAZoneAreNotExemptFromTheLimitOnEvictions(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 6, GroupSize: 6})
	c.must(c.Add(1))
	c.health(directory.Down, 0, 1, 6) // the group keeps its quorum
	if c.health(directory.Evict, 0); c.Nodes[0].State != directory.Active {
		t.Errorf("with three of seven nodes down, node 0 is %v", c.Nodes[0].State)
	}
}

package planner_test

import (
	"bytes"
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

type cluster struct {
	*scalesim.Cluster
	*testing.T
}

func start(t *testing.T, o scalesim.Options) cluster {
	o.GroupSize = cmp.Or(o.GroupSize, 4)
	c, err := scalesim.New(o, nil)
	if err != nil {
		t.Fatal(err)
	}
	return cluster{c, t}
}

func (c cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c cluster) run(command directory.Command) {
	c.Helper()
	c.must(c.Cluster.Run(command))
}

func (c cluster) health(h directory.Health, ids ...int) {
	c.Now += c.Policy.Settings.EvictAfter
	for _, id := range ids {
		c.Edit(func(d *directory.Directory) { d.SetHealth(id, h) })
	}
}

// plan applies one plan, and checks what must hold of every plan.
func (c cluster) plan() directory.Plan {
	c.Helper()
	before := c.Snapshot
	plan, err := c.Plan()
	c.must(err)
	c.must(codec.Decode(codec.Encode(&plan), new(directory.Plan)))
	if again := planner.Next(before.WithLoads(c.Loads), c.Now); !bytes.Equal(codec.Encode(&plan), codec.Encode(&again)) {
		c.Fatal("the same directory gave two plans")
	}
	var owned directory.Ranges
	for _, g := range c.LiveGroups() {
		owned = append(owned, g.Ranges...)
		for _, id := range g.Involved() {
			if n := before.Nodes[id]; !slices.Contains(n.Groups, g.ID) && (n.DownSince != 0 || n.State != directory.Active) {
				c.Fatalf("group %d was given node %+v", g.ID, n)
			}
		}
	}
	if owned.Size() != directory.Space || !slices.Equal(owned.Union(nil), directory.Everything()) {
		c.Fatalf("the groups own %v", owned)
	}
	return plan
}

// settle plans after every step of the groups, as a live cluster does, until nothing happens.
func (c cluster) settle() {
	c.Helper()
	for range 2000 {
		if len(c.plan()) == 0 && !c.Answer(c.Groups...) {
			return
		}
	}
	c.Fatal("the planner does not converge")
}

func (c cluster) expect(groups int, balance float64) {
	c.Helper()
	c.settle()
	if got := len(c.LiveGroups()); got != groups || c.MaxOverMean() > balance || !planner.Settled(c.Snapshot) {
		c.Fatalf("%d nodes: %d groups, max/mean %.3f, settled %v; want %d and %.3f", c.Head.Census.Active, got, c.MaxOverMean(), planner.Settled(c.Snapshot), groups, balance)
	}
}

func (c cluster) expectMembers(want ...int) {
	c.Helper()
	c.settle()
	if got := c.Groups[0].Involved(); !slices.Equal(got, want) || !planner.Settled(c.Snapshot) {
		c.Fatalf("group 0 has nodes %v, want it settled on %v", got, want)
	}
}

func (c cluster) mostInOne(domain func(*directory.Node) string) (most int) {
	for _, g := range c.LiveGroups() {
		members := map[string]int{}
		for _, id := range g.Seats.Nodes {
			members[domain(c.Nodes[id])]++
			most = max(most, members[domain(c.Nodes[id])])
		}
	}
	return most
}

func zone(n *directory.Node) string         { return n.Zone }
func organisation(n *directory.Node) string { return n.Organisation }

func TestLayoutIsSettledAndBalanced(t *testing.T) {
	for size, limit := range map[int]float64{1: 1.001, 4: 1.001, 7: 1.15} {
		for nodes := size; nodes <= 70; nodes++ {
			c := start(t, scalesim.Options{Nodes: nodes, GroupSize: size, Zones: nodes % 2 * 9})
			led := make([]int, nodes)
			for _, g := range c.Groups {
				led[g.Seats.Nodes[0]]++
			}
			if !planner.Settled(c.Snapshot) || c.MaxOverMean() > limit || slices.Max(led) > (len(c.Groups)+nodes-1)/nodes+1 {
				t.Errorf("%d nodes, size %d: settled %v, max/mean %.3f, primaries %v", nodes, size, planner.Settled(c.Snapshot), c.MaxOverMean(), led)
			}
		}
	}
	if planner.Layout(make([]directory.Identity, 3), 4) != nil {
		t.Error("three nodes formed a group of four")
	}
}

func TestTraffic(t *testing.T) {
	type change struct {
		add     int
		drain   []int
		traffic float64
		plans   uint64
	}
	for _, changes := range [][]change{
		{{1, nil, 4, 5}},
		{{4, nil, 1.75, 8}, {4, nil, 1, 3}, {0, []int{1, 6}, 1.75, 6}, {0, []int{9}, 1.75, 8}},
		{{4, nil, 1.75, 8}, {4, nil, 1, 3}, {0, []int{10, 11}, 1.75, 6}},
		{{4, nil, 1.75, 8}, {4, nil, 1, 3}, {0, []int{8, 9, 10, 11}, 1, 4}, {1, nil, 1.75, 9}},
	} {
		c := start(t, scalesim.Options{Nodes: 4})
		for _, x := range changes {
			cost, err := c.Measure(t.Context(), func() error { return cmp.Or(c.Add(x.add), c.Drain(x.drain...)) })
			c.must(err)
			t.Logf("add %d, drain %v: %+v", x.add, x.drain, cost)
			if cost.OverIdeal > 1.2*x.traffic || cost.Plans > x.plans {
				t.Errorf("want at most %.2f times the ideal in %d plans", 1.2*x.traffic, x.plans)
			}
			c.expect(c.Head.Census.Active, 1.10)
		}
	}
}

func TestGroupZeroGivesEachNewGroupItsShareInOneMove(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 4})
	c.must(c.Add(66))
	c.expect(71, 1.001)
	for _, g := range c.LiveGroups() {
		if len(g.Ranges) > 2 {
			t.Errorf("group %d has collected %d ranges", g.ID, len(g.Ranges))
		}
	}
}

func TestOneNodeAtATime(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 8})
	const steps = 60
	order := rand.New(rand.NewPCG(1, 1)).Perm(8 + steps)
	for _, change := range []func(int) error{func(int) error { return c.Add(1) }, func(i int) error { return c.Drain(order[i]) }} {
		var mean, worst float64
		for i := range steps {
			cost, err := c.Measure(t.Context(), func() error { return change(i) })
			c.must(err)
			mean, worst = mean+cost.OverIdeal/steps, max(worst, cost.OverIdeal)
			nodes := c.Head.Census.Active
			c.expect(nodes+nodes/65, 1.10)
			if (len(c.Groups[0].Ranges) == 0) != (nodes > 64) {
				t.Fatalf("with %d nodes, group 0 owns %v", nodes, c.Groups[0].Ranges)
			}
		}
		if t.Logf("copied/ideal: mean %.2f, worst %.2f", mean, worst); mean > 1.75*1.2 {
			t.Error("too much traffic")
		}
	}
	c.must(c.Drain(order[steps : steps+4]...))
	c.expect(1, 1)
}

func TestResize(t *testing.T) {
	for _, rebalance := range []string{"off", "on"} {
		c := start(t, scalesim.Options{Nodes: 4})
		c.run(&directory.Configure{Name: "rebalance", Value: rebalance})
		c.must(c.Add(3))
		if c.settle(); rebalance == "off" && c.Head.Plans != 0 {
			t.Fatal("the planner acted with rebalancing off")
		}
		c.run(&directory.Resize{Size: 7})
		c.expectMembers(0, 1, 2, 3, 4, 5, 6)
		c.expect(1, 1)
		c.run(&directory.Resize{Size: 4, Remove: []int{0, 2, 5}})
		c.expectMembers(1, 3, 4, 6)
		if c.Nodes[0].State != directory.Removed {
			t.Errorf("node 0 is %v", c.Nodes[0].State)
		}
	}
}

func TestRepairTakesOnlyEligibleNodesThatAreUp(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 4})
	c.run(&directory.Configure{Name: "rebalance", Value: "off"})
	c.run(&directory.AddNodes{Nodes: c.Newcomers(1)})
	c.must(c.Add(2))
	c.must(c.Drain(1))
	c.plan()
	c.health(directory.Down, 5, 6)
	c.expectMembers(0, 1, 2, 3)
	c.health(directory.Up, 6)
	c.expectMembers(0, 2, 3, 6)
	c.health(directory.Up, 5)
	c.health(directory.Down, 2)
	c.expectMembers(0, 2, 3, 6)
	c.health(directory.Evict, 2)
	c.expectMembers(0, 3, 5, 6)
}

func TestNewcomersFail(t *testing.T) {
	for _, started := range []bool{false, true} {
		c := start(t, scalesim.Options{Nodes: 8})
		c.must(c.Add(4))
		if c.plan(); started {
			c.Answer(c.Groups...)
			c.plan()
		}
		c.health(directory.Down, 8, 9, 10, 11)
		if c.settle(); !started {
			c.expect(8, 1.5)
		}
		for _, g := range c.LiveGroups() {
			if m := g.Orders.Move; m.Number != 0 && m.Stage != directory.Cancelled || c.Copied != 0 {
				t.Fatalf("started %v: move %+v, %d positions copied", started, m, c.Copied)
			}
		}
		c.health(directory.Up, 8, 9, 10, 11)
		c.expect(12, 1.10)
	}
}

func TestBackupHoldsRebalancingButNotDrains(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 8})
	held := func() *directory.Snapshot {
		s, head := *c.Snapshot, *c.Head
		s.Head, head.HoldUntil = &head, 100
		return &s
	}
	c.must(c.Add(4))
	c.plan()
	c.Answer(c.Groups...)
	if s := held(); len(planner.Next(s, 99)) != 0 || len(planner.Next(s, 100)) == 0 || planner.Settled(s) {
		t.Error("moves must wait exactly until the hold ends")
	}
	c.must(c.Drain(0))
	if plan := planner.Next(held(), 99); len(plan) != 4 {
		t.Errorf("%d actions to drain four seats", len(plan))
	}
}

func TestPlacedKeyspaceStays(t *testing.T) {
	c, name := start(t, scalesim.Options{Nodes: 8}), []byte("default")
	c.run(&directory.MoveKeyspace{Keyspace: name, Target: 0})
	c.expect(8, 1.001)
	c.must(c.Add(60))
	if c.expect(69, 1.10); c.Owner(name).ID != 0 {
		t.Errorf("the keyspace moved to group %d", c.Owner(name).ID)
	}
}

func TestSpread(t *testing.T) {
	for zones, want := range map[int]int{2: 2, 3: 2, 4: 1, 5: 1, 6: 1} {
		c := start(t, scalesim.Options{Nodes: 4 * zones, Zones: zones})
		c.must(c.Add(2 * zones))
		if c.expect(6*zones, 1.10); c.mostInOne(zone) != want {
			t.Errorf("%d zones: %d members share one, want %d", zones, c.mostInOne(zone), want)
		}
	}
	c := start(t, scalesim.Options{Nodes: 4, Organisations: 1, Zones: 4})
	nodes := c.Newcomers(3)
	for i := range nodes {
		nodes[i].Organisation, nodes[i].Zone = fmt.Sprint("other-", i), "zone-0"
	}
	c.run(&directory.AddNodes{Nodes: nodes, Eligible: true})
	if c.settle(); c.mostInOne(organisation) != 1 {
		t.Error("organisations must outrank zones and balance")
	}
}

func TestToleranceTradesBalanceForTraffic(t *testing.T) {
	var copied []uint64
	for _, percent := range []int{2, 50} {
		c := start(t, scalesim.Options{Nodes: 16})
		c.run(&directory.Configure{Name: "balance-tolerance", Value: strconv.Itoa(percent)})
		c.must(c.Add(1))
		c.expect(17, 1+float64(percent)/100)
		copied = append(copied, c.Copied)
	}
	if copied[1] >= copied[0] {
		t.Errorf("copied %v", copied)
	}
}

// disturb makes one random change. The directory may refuse it.
func (c cluster) disturb(random *rand.Rand) {
	id := random.IntN(len(c.Nodes))
	commands := []directory.Command{
		&directory.AddNodes{Nodes: c.Newcomers(1 + random.IntN(4)), Eligible: random.IntN(3) > 0},
		&directory.SetNodeState{Nodes: []int{id}, State: directory.NodeState(random.IntN(3))},
		&directory.SetNodeState{Nodes: []int{id}, State: directory.Leaving},
		&directory.Resize{Size: []int{1, 4, 4, 4, 5, 7}[random.IntN(6)]},
		&directory.MoveKeyspace{Keyspace: fmt.Append(nil, id), Target: random.Uint64N(c.Head.NextGroup)},
		&directory.Configure{Name: "rebalance", Value: []string{"off", "on", "on"}[random.IntN(3)]},
	}
	if choice := random.IntN(len(commands) + 3); choice < len(commands) {
		c.Log(commands[choice], c.Cluster.Run(commands[choice]))
	} else {
		c.health(directory.Down, id)
		c.health(directory.Health(choice-len(commands)), id)
	}
}

func TestConvergesAfterRandomChanges(t *testing.T) {
	testenv.FullTier(t)
	seeds, err := strconv.Atoi(cmp.Or(os.Getenv("PLANNER_SEEDS"), "40"))
	if err != nil {
		t.Fatal(err)
	}
	for seed := range seeds {
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			o := scalesim.Options{Nodes: 4 + random.IntN(12), Zones: seed % 2 * random.IntN(7), Organisations: seed % 2 * random.IntN(7)}
			c := start(t, o)
			for range 80 {
				if random.IntN(4) == 0 {
					c.disturb(random)
				}
				c.plan()
				c.Answer(slices.DeleteFunc(c.LiveGroups(), func(*directory.Group) bool { return random.IntN(2) == 0 })...)
			}
			c.settle()
			for id := range c.Nodes {
				c.health(directory.Up, id)
			}
			c.run(&directory.Configure{Name: "rebalance", Value: "on"})
			c.settle()
			nodes, size := c.Head.Census.Active, c.Head.GroupSize
			for _, g := range c.LiveGroups() {
				if len(g.Seats.Nodes) != size || g.Merging || slices.ContainsFunc(g.Seats.Nodes, func(id int) bool { return c.Nodes[id].State != directory.Active }) {
					t.Fatalf("group %+v", g)
				}
			}
			if groups := 4 * nodes / size; seed%2 == 0 && nodes > size {
				c.expect(groups, max(1.10, 1.005*float64(4*nodes)/float64(groups*size)))
			}
		})
	}
}

package recovercmd

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// cluster has group 0 on nodes 0 to 3, and group 1 on the last four. Nodes 0 and 1 share a zone.
func cluster(nodes int) *directory.Snapshot {
	half := directory.Ranges{{Hi: directory.Space / 2}}
	f := &directory.Founding{Threshold: 1, Policy: directory.FirstPolicy(protocol.Newest), Groups: []directory.FoundingGroup{
		{Nodes: []int{0, 1, 2, 3}, Ranges: half}, {ID: 1, Nodes: []int{nodes - 4, nodes - 3, nodes - 2, nodes - 1}, Ranges: directory.Everything().Without(half)}}}
	for id := range nodes {
		f.Nodes = append(f.Nodes, directory.Identity{Node: placement.Node{Key: directorytest.Signer(id).Public(), Address: fmt.Sprint("node:", id+1), Zone: fmt.Sprint("z", max(id, 1))}})
	}
	return directory.NewCopy(f, nil, nil).Snapshot
}

func planFor(s *directory.Snapshot, down []int, given directory.Concessions, leftOut ...int) (*plan, error) {
	present := health.Presence{}
	for _, n := range s.Nodes {
		present[n.Key] = !slices.Contains(down, n.ID)
	}
	return (&planner{directory: s, present: present, given: given, without: leftOut}).plan([]*directory.Group{s.Group(1)})
}

func destroyed(ids ...int) directory.Concessions { return directory.Concessions{Destroyed: ids} }

func everyGroup(groupPlan) bool { return true }

func TestPlanTakesNothingThatWasNotGiven(t *testing.T) {
	for _, c := range []struct {
		nodes         int
		down, leftOut []int
		given         directory.Concessions
		members       []int
		refusal       string
	}{
		{nodes: 8, down: []int{6, 7}, members: []int{4, 5, 0, 2}, refusal: "nodes 6,7 do not answer, and are not declared destroyed"},
		{nodes: 8, down: []int{6, 7}, given: destroyed(6, 7), members: []int{4, 5, 0, 2}},
		{nodes: 8, down: []int{6, 7}, given: destroyed(7), members: []int{4, 5, 0, 2}},
		{nodes: 8, down: []int{6, 7}, given: destroyed(6, 7), leftOut: []int{4}, members: []int{5, 0, 2, 3}, refusal: "may lose acknowledged writes"},
		{nodes: 8, down: []int{4, 5, 6, 7}, given: directory.Concessions{Destroyed: []int{4, 5, 6, 7}, AcceptLoss: true}, members: []int{0, 2, 1, 3}, refusal: "no member of group 1 survives"},
		{nodes: 5, down: []int{3, 4}, given: destroyed(3, 4), members: []int{1, 2, 0, 3}},
	} {
		s := cluster(c.nodes)
		p, err := planFor(s, c.down, c.given, c.leftOut...)
		if err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		if err := p.consent(c.given, "next"); (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: %v", c, err)
		}
		x := p.command(everyGroup)
		if _, err := s.Preview(x, 1); err != nil || !slices.Equal(x.Groups[0].Members, c.members) || c.refusal == "" && !slices.Equal(x.Destroyed, c.given.Destroyed) {
			t.Errorf("%+v: the command is %v: %v", c, x, err)
		}
	}
}

func TestPlanRefusesWhatCannotWork(t *testing.T) {
	for _, id := range []int{5, 0} { // of the broken group, and of another
		s := cluster(8)
		a := health.Attendance{Presence: health.Presence{s.Node(id).Key: true}}
		if err := (&repair{given: destroyed(id, 6, 7)}).checkPremises(s, a, s.LiveGroups()[1:]); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("node %d answers", id)) {
			t.Errorf("a running node is declared destroyed: %v", err)
		}
	}
	if _, err := planFor(cluster(8), []int{6, 7}, destroyed(6, 7), 4, 5); err == nil || !strings.Contains(err.Error(), "could still form a quorum") {
		t.Errorf("no survivor stops: %v", err)
	}
	if _, err := planFor(cluster(5), []int{3, 4}, destroyed(3, 4), 0); err == nil || !strings.Contains(err.Error(), "tagma node add") {
		t.Errorf("too few nodes are left: %v", err)
	}
}

func TestRepeatedPlanIsUnderWay(t *testing.T) {
	for _, nodes := range []int{5, 8} {
		s, down := cluster(nodes), []int{nodes - 2, nodes - 1}
		p, err := planFor(s, down, destroyed(down...))
		if err == nil {
			s, err = s.Preview(p.command(everyGroup), 1)
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, given := range []directory.Concessions{destroyed(down...), {}, {AcceptLoss: true}} {
			if p, err = planFor(s, down, given); err != nil || p.groups[0].UnderWay == given.AcceptLoss || p.consent(given, "") != nil {
				t.Errorf("%d nodes, with %+v: %+v, %v", nodes, given, p, err)
			}
		}
	}
}

func TestWaitingKeepsALiarOut(t *testing.T) {
	for _, nodes := range []int{6, 8} {
		s, down := cluster(nodes), []int{nodes - 2, nodes - 1}
		p, err := planFor(s, down, destroyed(down...), nodes-3)
		if err == nil {
			s, err = s.Preview(p.command(everyGroup), 1)
		}
		if err != nil {
			t.Fatal(err)
		}
		if p, err = planFor(s, down, directory.Concessions{}); err != nil || !p.groups[0].UnderWay {
			t.Errorf("%d nodes, without flags: %+v, %v", nodes, p, err)
		}
		if p, err = planFor(s, down, destroyed(down...)); err != nil || p.groups[0].UnderWay || len(p.groups[0].Survivors) != 2 {
			t.Errorf("%d nodes, with new terms: %+v, %v", nodes, p, err)
		}
	}
}

func TestPlanAsksForWhatTheNewMembersLack(t *testing.T) {
	s, present := cluster(8), health.Presence{}
	p, err := planFor(s, []int{6, 7}, destroyed(6, 7))
	if err == nil {
		s, err = s.Preview(p.command(everyGroup), 1)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range s.Nodes[:6] {
		present[n.Key] = true
	}
	for want, lacks := range map[string]directory.Concessions{
		"tagma recover --yes":                                              {},
		"tagma recover --destroyed 6,7 --accept-loss --yes":                {AcceptLoss: true},
		"tagma recover --destroyed 6,7 --accept-empty --accept-loss --yes": {AcceptLoss: true, AcceptEmpty: true},
	} {
		p, err := (&planner{directory: s, present: present, lacking: map[uint64]directory.Concessions{1: lacks}}).plan(s.LiveGroups()[1:])
		if err != nil {
			t.Fatal(err)
		}
		next := (&repair{Program: &Program{Name: "tagma"}, cmd: &cobra.Command{}}).nextRepair(s, p)
		if next != want || (p.groups[0].Loss != lossNone) != lacks.AcceptLoss {
			t.Errorf("the plan loses %s and goes on with %q, want %q", p.groups[0].Loss, next, want)
		}
	}
}

// withReplacement has given node 7 a new key, which group 1 has been ordered to seat.
func withReplacement(s *directory.Snapshot) *directory.Snapshot {
	g, n := s.Group(1), s.Node(7)
	n.Key = directorytest.Signer(40).Public()
	g.Orders.Step.Next = directory.Seats{Members: g.Seats.Members.Replace(3, n.Node), Nodes: g.Seats.Nodes}
	return s
}

func TestPlanExpectsNothingOfAReplacement(t *testing.T) {
	for loss, down := range map[string][]int{lossNone: {6}, lossRecent: {5, 6}, lossAll: {4, 5, 6}} {
		p, err := planFor(withReplacement(cluster(8)), down, directory.Concessions{})
		if err != nil {
			t.Fatal(err)
		}
		// Its log is still read, because the group may have seated it without telling the directory.
		if g := p.groups[0]; g.Loss != loss || !slices.Equal(p.undeclared, down) || !slices.Equal(p.unreplaced, down) || !slices.Contains(g.Survivors, 7) {
			t.Errorf("without nodes %v, the plan is %+v, want a loss of %s", down, p, loss)
		}
	}
}

func TestPlanDeclaresMoreNodesToAStalledRecovery(t *testing.T) {
	s, err := cluster(8).Preview(&directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: []int{4, 5, 7}, Members: []int{4, 5, 7, 0}}}}, 1)
	if err != nil {
		t.Fatal(err)
	}
	s = withReplacement(s)
	for _, given := range []directory.Concessions{{}, destroyed(6)} {
		if p, err := planFor(s, []int{6}, given); err != nil || p.groups[0].UnderWay || !slices.Equal(p.needs.Destroyed, []int{6}) {
			t.Errorf("with %+v, the plan is %+v: %v", given, p, err)
		}
	}
}

// Nodes 6 and 7 are both replaced, and two groups have been ordered to seat different ones first.
func TestPlanSeparatesGroupsThatNeedOtherKeysDestroyed(t *testing.T) {
	s, present := withReplacement(cluster(8)), health.Presence{}
	first, second := s.Group(1), new(*s.Group(1))
	s.Node(6).Key = directorytest.Signer(41).Public()
	second.ID, second.Orders.Step.Next.Members = 2, first.Seats.Members.Replace(2, s.Node(6).Node)
	for _, n := range s.Nodes {
		present[n.Key] = true
	}
	for _, c := range []struct {
		given []int
		want  *directory.Group
	}{{nil, first}, {[]int{6}, first}, {[]int{7}, second}} {
		planning := &planner{directory: s, present: present, given: destroyed(c.given...)}
		groups := planning.together([]*directory.Group{first, second})
		p, err := planning.plan(groups)
		if err != nil || !slices.Equal(groups, []*directory.Group{c.want}) || len(p.needs.Destroyed) != 1 || len(p.unreplaced) > 0 || present.NotDestroyed(s, groups, p.needs.Destroyed) != nil {
			t.Errorf("with the destroyed nodes %v, the plan is %+v: %v", c.given, p, err)
		}
	}
}

func TestReplacementIsNoSurvivorOfAStoppedCluster(t *testing.T) {
	s := withReplacement(cluster(8))
	g := s.Group(1)
	if got := unreplaced(s, g, health.Presence{s.Node(7).Key: true}); !slices.Equal(got, []int{4, 5, 6}) {
		t.Errorf("beside a replacement, nodes %v count", got)
	}
	if got := unreplaced(s, g, health.Presence{g.Seats.Members.Nodes[3].Key: true}); !slices.Equal(got, g.Seats.Nodes) {
		t.Errorf("during a key rotation, nodes %v count", got)
	}
}

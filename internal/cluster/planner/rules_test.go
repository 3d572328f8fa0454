package planner_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
)

// layout returns a directory of some nodes. Group 0 is on the first four and owns everything.
func layout(nodes int, others ...[]int) *directory.Snapshot {
	f := &directory.Founding{Policy: directory.Policy{Settings: directory.DefaultSettings()}, Nodes: make([]directory.Identity, nodes),
		Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything()}}}
	for id := range f.Nodes {
		f.Nodes[id].Key = directorytest.Signer(id).Public()
	}
	for i, members := range others {
		f.Groups = append(f.Groups, directory.FoundingGroup{ID: uint64(i + 1), Nodes: members})
	}
	return directory.NewCopy(f, nil, nil).Snapshot
}

// planned returns the actions of one kind in the next plan.
func planned[A directory.Action](s *directory.Snapshot) (all []A) {
	for _, a := range planner.Next(s, 0) {
		if x, ok := a.(A); ok {
			all = append(all, x)
		}
	}
	return all
}

func markDown(s *directory.Snapshot, ids ...int) {
	for _, id := range ids {
		s.Nodes[id].DownSince = 1
	}
}

func TestRuleEvictedSeatGoesToAFitNode(t *testing.T) {
	for name, x := range map[string]struct {
		edit func(spare *directory.Node)
		want []int
	}{
		"fit":        {func(*directory.Node) {}, []int{0, 1, 2, 4}},
		"down":       {func(n *directory.Node) { n.DownSince = 1 }, nil},
		"draining":   {func(n *directory.Node) { n.State = directory.Draining }, nil},
		"ineligible": {func(n *directory.Node) { n.Eligible = false }, nil},
		"full":       {func(n *directory.Node) { n.Groups = make([]uint64, directory.MaxSeats) }, nil},
	} {
		s := layout(5)
		s.Policy.Settings.Rebalance, s.Nodes[3].State, s.Nodes[3].DownSince = 0, directory.Evicted, 1
		x.edit(s.Nodes[4])
		var got []int
		for _, a := range planned[*directory.SetMembers](s) {
			got = slices.Sorted(slices.Values(a.Nodes))
		}
		if !slices.Equal(got, x.want) {
			t.Errorf("the spare node is %s: group 0 gets nodes %v, want %v", name, got, x.want)
		}
	}
}

func TestRuleGroupWithoutAQuorumIsLeftAlone(t *testing.T) {
	for name, lose := range map[string]func(*directory.Snapshot){
		"two are down": func(s *directory.Snapshot) { markDown(s, 4, 5) },
		"condemned":    func(s *directory.Snapshot) { s.Groups[1].Successor = 3 },
	} {
		for _, owned := range []directory.Ranges{{{Hi: 8}}, {{Hi: directory.Space - 8}}} {
			s := layout(12, []int{4, 5, 6, 7}, []int{8, 9, 10, 11})
			s.Groups[0].Ranges, s.Groups[1].Ranges, s.Nodes[4].State = directory.Everything().Without(owned), owned, directory.Draining
			lose(s)
			if slices.ContainsFunc(planned[*directory.SetMembers](s), func(a *directory.SetMembers) bool { return a.Group == 1 }) ||
				slices.ContainsFunc(planned[*directory.StartMove](s), func(a *directory.StartMove) bool { return a.Source == 1 || a.Target == 1 }) {
				t.Errorf("%s: the plan needs the group", name)
			}
		}
	}
}

func TestRuleOnlyStuckCopiesAreCancelled(t *testing.T) {
	for name, x := range map[string]struct {
		stage directory.Stage
		down  []int
		want  int
	}{
		"both work":          {directory.Copying, []int{4, 8}, 0},
		"the source is down": {directory.Copying, []int{4, 5}, 1},
		"the target is down": {directory.Copying, []int{8, 9}, 1},
		"it is decided":      {directory.Moved, []int{8, 9}, 0},
	} {
		s := layout(12, []int{4, 5, 6, 7}, []int{8, 9, 10, 11})
		s.Groups[1].Orders.Move = directory.Move{Number: 1, Source: 1, Target: 2, Stage: x.stage}
		s.Groups[2].Orders.Move = s.Groups[1].Orders.Move
		markDown(s, x.down...)
		if got := len(planned[*directory.CancelMove](s)); got != x.want || len(planned[*directory.RetireGroup](s)) > 0 {
			t.Errorf("%s: the plan is %v", name, planner.Next(s, 0))
		}
	}
}

func TestRuleOnlyEmptyGroupsRetire(t *testing.T) {
	for owner := range 2 {
		s := layout(8, []int{4, 5, 6, 7})
		s.Groups[owner].Ranges, s.Groups[1-owner].Ranges = directory.Everything(), nil
		s.Groups[0].Merging, s.Groups[1].Merging = true, true
		if got := planned[*directory.RetireGroup](s); len(got) != 1-owner {
			t.Errorf("group %d owns everything, and %d groups retire", owner, len(got))
		}
	}
}

func TestRuleNewcomerThatIsDownIsReplaced(t *testing.T) {
	s := layout(6)
	s.Policy.Settings.Rebalance, s.Nodes[3].State, s.Groups[0].Want = 0, directory.Draining, []int{0, 1, 2, 4}
	markDown(s, 4)
	if got := planned[*directory.SetMembers](s); len(got) != 1 || !slices.Contains(got[0].Nodes, 5) {
		t.Errorf("the plan is %v", planner.Next(s, 0))
	}
}

func TestRuleOnlyWorkingGroupsMergeAndOnlyOnce(t *testing.T) {
	all := []int{0, 1, 2, 3}
	s := layout(4, all, all, all)
	for id, g := range s.Groups {
		g.Ranges = directory.Ranges{{Lo: 8 * uint64(id), Hi: 8*uint64(id) + 8}}
	}
	s.Groups[1].Merging, s.Groups[2].Successor, s.Groups[3].Ranges[0].Hi = true, 4, directory.Space
	if got := planned[*directory.MergeGroup](s); len(got) != 1 || got[0].Group != 3 {
		t.Errorf("the plan is %v", planner.Next(s, 0))
	}
}

func TestRuleIneligibleNodeNeverJoinsGroupZero(t *testing.T) {
	merging := layout(5, []int{0, 1, 2, 4})
	merging.Nodes[3].State = directory.Draining
	crowded := layout(8, slices.Repeat([][]int{{0, 1, 2, 3}}, 7)...)
	for _, g := range crowded.Groups[1:] {
		g.Status.Number = 0 // so that only group 0 can give up a seat
	}
	for name, s := range map[string]*directory.Snapshot{"after a merge": merging, "for balance": crowded} {
		for _, n := range s.Nodes[4:] {
			n.Eligible = false
		}
		if got := planned[*directory.SetMembers](s); len(got) > 0 {
			t.Errorf("%s: %+v", name, got[0])
		}
	}
}

func TestRuleDedicatedGroupZeroGetsNoRanges(t *testing.T) {
	s := layout(70, []int{4, 5, 6, 7}, []int{8, 9, 10, 11})
	s.Groups[0].Ranges, s.Groups[1].Ranges = nil, directory.Everything()
	if got := planned[*directory.StartMove](s); len(got) != 1 || got[0].Target != 2 {
		t.Errorf("%d moves, want one to group 2", len(got))
	}
}

func TestRuleMovesFitTheDirectory(t *testing.T) {
	for _, spare := range []int{0, 1, directory.MaxRanges} {
		s := layout(8, []int{4, 5, 6, 7})
		source, target := s.Groups[0], s.Groups[1]
		for i := range uint64(directory.MaxRanges - spare) {
			target.Ranges = append(target.Ranges, directory.Range{Lo: 4 * i, Hi: 4*i + 2})
		}
		source.Ranges = directory.Ranges{{Lo: 1 << 20, Hi: directory.Space / 2}}
		for i := range uint64(2 * directory.MaxMoveRanges) {
			source.Ranges = append(source.Ranges, directory.Range{Lo: directory.Space/2 + 4*i + 2, Hi: directory.Space/2 + 4*i + 4})
		}
		var moved int
		for _, a := range planned[*directory.StartMove](s) {
			moved += len(a.Ranges)
		}
		if want := min(spare, directory.MaxMoveRanges); moved != want {
			t.Errorf("the target can take %d ranges, and gets %d, not %d", spare, moved, want)
		}
	}
}

func TestRuleSettledMeansNothingIsUnderWay(t *testing.T) {
	for name, edit := range map[string]func(*directory.Snapshot){
		"":           func(*directory.Snapshot) {},
		"a task":     func(s *directory.Snapshot) { s.Groups[0].Orders.Task.Number = 1 },
		"a step":     func(s *directory.Snapshot) { s.Groups[0].Orders.Step.Next = s.Groups[0].Seats },
		"a shortage": func(s *directory.Snapshot) { s.Nodes[0].State = directory.Draining },
	} {
		s := layout(5)
		s.Policy.Settings.Rebalance = 0
		if edit(s); planner.Settled(s) != (name == "") {
			t.Errorf("%s: wrong answer", name)
		}
	}
}

func TestRulePlanIsBounded(t *testing.T) {
	c := start(t, scalesim.Options{Nodes: 4})
	c.must(c.Add(2 * directory.MaxActions))
	if plan := planner.Next(c.Snapshot, c.Now); len(plan) > directory.MaxActions {
		t.Errorf("%d actions", len(plan))
	}
}

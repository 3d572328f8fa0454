package directory_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func TestGroupDecidesOnADroppedStep(t *testing.T) {
	for epoch, want := range [][]int{{0, 1, 2, 3}, {0, 1, 2, 4}} {
		f := newFixture(t)
		f.must(f.Apply(directory.Plan{&directory.SetMembers{Nodes: []int{0, 1, 2, 4}}, &directory.SetMembers{Nodes: []int{0, 1, 2, 5}}}))
		if step := f.Group(0).Orders.Step; !step.Drop || step.Next.Nodes[3] != 4 {
			t.Fatalf("before the group's answer, the step is %+v", step)
		}
		f.report(0, func(s *directory.Status) { s.Step, s.Epoch = 1, uint64(epoch) })
		g := f.Group(0)
		if step := g.Orders.Step; !slices.Equal(g.Seats.Nodes, want) || step.Drop || step.Next.Nodes[3] != 5 || step.Next.Members.Succeeds(g.Seats.Members) != nil {
			t.Errorf("epoch %d: seats %v, step %+v", epoch, g.Seats.Nodes, step)
		}
	}
}

func TestCancelledMoveFollowsTheGroups(t *testing.T) {
	for owner, outcome := range []directory.Phase{directory.Aborted, directory.Open} {
		f, name := newFixture(t), []byte("a")
		reach := func(group int, p directory.Phase) {
			f.report(uint64(group), func(s *directory.Status) { s.Move, s.Phase = 1, p })
		}
		f.must(f.Run(&directory.MoveKeyspace{Keyspace: name, Target: 1}))
		f.must(f.Apply(directory.Plan{&directory.CancelMove{Number: 1}}))
		reach(owner, outcome)
		reach(owner, directory.Clean)
		again := func() error { return f.Run(&directory.MoveKeyspace{Keyspace: name, Target: uint64(1 - owner)}) }
		if f.refuses("busy", again); f.source.Owner(name).ID != uint64(owner) {
			t.Errorf("after %v, group %d is the owner", outcome, f.source.Owner(name).ID)
		}
		reach(1-owner, directory.Clean)
		f.must(again())
	}
}

func TestEvictionWaits(t *testing.T) {
	settings := directory.DefaultSettings()
	n, due := &directory.Node{DownSince: now, Eligible: true}, now+settings.EvictAfter
	for census, want := range map[directory.Census]bool{
		{Active: 9, Eligible: 5, Down: 3}:                true,
		{Active: 9, Eligible: 5, Down: 4}:                false,
		{Active: 4, Eligible: 4, Down: 1}:                false,
		{Active: 9, Eligible: 4, Down: 1}:                false, // it could never finish, and would block all others
		{Active: 199, Eligible: 5, Down: 1, Evicting: 1}: false,
		{Active: 200, Eligible: 5, Down: 1, Evicting: 1}: true,
	} {
		h := directory.Head{GroupSize: 4, Census: census, EvictedAt: now + 1}
		if h.Accepts(n, directory.Evict, &settings, due) != want || h.Accepts(n, directory.Evict, &settings, due-1) {
			t.Errorf("%+v: want eviction %v, and never early", census, want)
		}
	}
}

func TestAudience(t *testing.T) {
	f := newFixture(t)
	f.must(f.Run(&directory.SetNodeState{Nodes: []int{5}, State: directory.Leaving}))
	f.publish()
	for self, want := range map[int][]int{0: {1, 2, 3, 4}, 99: {0, 1, 2, 3, 4}} {
		if got := f.source.Audience(self); !slices.Equal(got, want) {
			t.Errorf("node %d tells %v, want %v", self, got, want)
		}
	}
}

func TestStalledEvictionDelaysTheNextOnce(t *testing.T) {
	f, delay := newFixture(t), directory.DefaultSettings().EvictAfter
	f.SetHealth(4, directory.Down)
	f.SetHealth(0, directory.Down)
	f.advanceTo(now + delay)
	f.SetHealth(4, directory.Evict) // group 1 never replaces it
	for late, want := range []directory.NodeState{directory.Active, directory.Evicted} {
		f.advanceTo(now + 2*delay - 1 + int64(late))
		if f.SetHealth(0, directory.Evict); f.Node(0).State != want {
			t.Errorf("node 0 is %v, want %v", f.Node(0).State, want)
		}
	}
}

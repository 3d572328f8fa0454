package directory_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// withCondemnedGroup returns a directory in which group 1 has lost nodes 4 to 6, and the
// command that replaces it. Probes have not noticed the loss.
func withCondemnedGroup(t *testing.T, version int) (*directory.Snapshot, *directory.Refound) {
	half := directory.Ranges{{Hi: directory.Space / 2}}
	f := &directory.Founding{Threshold: 1, Policy: directory.FirstPolicy(version), Groups: []directory.FoundingGroup{
		{Nodes: []int{0, 1, 2, 3}, Ranges: half}, {ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: directory.Everything().Without(half)}}}
	for id := range 9 {
		f.Nodes = append(f.Nodes, identity(id))
	}
	return preview(t, directory.NewCopy(f, nil, nil).Snapshot, &directory.Condemn{Group: 1}),
		&directory.Refound{Group: 1, Successor: 2, Nodes: []int{7, 8, 0, 1}, Base: message.Checkpoint{Seq: 1}, Ranges: f.Groups[1].Ranges, Destroyed: []int{4, 5, 6}}
}

func preview(t *testing.T, s *directory.Snapshot, c directory.Command) *directory.Snapshot {
	t.Helper()
	after, err := s.Preview(c, now)
	if err != nil {
		t.Fatal(err)
	}
	return after
}

func TestReservedGroupIsNotRetired(t *testing.T) {
	s, x := withCondemnedGroup(t, protocol.Newest)
	after := preview(t, s, x)
	for id := range uint64(4) {
		if s.Retired(id) || after.Retired(id) != (id == 1) {
			t.Errorf("group %d is retired: %t before the replacement, %t after it", id, s.Retired(id), after.Retired(id))
		}
	}
	if s.Recovering() || !after.Recovering() {
		t.Errorf("a recovery is under way: %t before the replacement, %t after it", s.Recovering(), after.Recovering())
	}
}

func TestDestroyedNodeGetsNoSeat(t *testing.T) {
	s, x := withCondemnedGroup(t, protocol.Newest)
	after := preview(t, s, x)
	plan := planner.Next(after, now)
	for _, action := range plan {
		var nodes []int
		switch a := action.(type) {
		case *directory.CreateGroup:
			nodes = a.Nodes
		case *directory.SetMembers:
			nodes = a.Nodes
		}
		for _, id := range nodes {
			if id >= 4 && id <= 6 {
				t.Errorf("the planner seats node %d: %+v", id, action)
			}
		}
	}
	if len(plan) == 0 || after.Nodes[4].State != directory.Evicted {
		t.Errorf("node 4 is %s, and the plan is %v", after.Nodes[4].State, plan)
	}

	x.Nodes[1] = 4
	if _, err := s.Preview(x, now); err == nil {
		t.Error("a destroyed node becomes a member")
	}
	replaced := preview(t, preview(t, s, &directory.ReplaceNode{ID: 4, With: identity(40)}), x)
	if replaced.Nodes[4].State != directory.Active {
		t.Errorf("with a new key, node 4 is %s", replaced.Nodes[4].State)
	}
	released, _ := withCondemnedGroup(t, protocol.V2)
	if preview(t, released, x).Nodes[5].State != directory.Active || x.CheckSeats(released.Group(1), released.Node) == nil {
		t.Error("under protocol 2, the directory must stay as released, and the tool must refuse")
	}
}

package directory_test

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestSetAddresses(t *testing.T) {
	s, _ := withCondemnedGroup(t, protocol.V3)
	after := preview(t, s, &directory.SetAddresses{Nodes: []directory.NodeAddress{{Node: 1, Address: "b:1"}, {Node: 0, Address: "a:1"}}})
	if n := after.Node(1); n.Address != "b:1" || n.Key != s.Node(1).Key || after.Node(0).Address != "a:1" {
		t.Errorf("the nodes are %+v and %+v", after.Node(0), n)
	}
	if step := after.Group(0).Orders.Step; !step.Pending() || step.Drop || step.Next.Members.Nodes[0].Address != "a:1" {
		t.Errorf("group 0 has the step %+v", step)
	}
	for reason, nodes := range map[string][]directory.NodeAddress{
		"names no node":            nil,
		"no node 99":               {{Node: 99, Address: "a:1"}},
		"node 0 needs exactly one": {{Node: 0}},
		"node 1 needs exactly one": {{Node: 1, Address: "a:1"}, {Node: 1, Address: "b:1"}},
	} {
		if _, err := s.Preview(&directory.SetAddresses{Nodes: nodes}, 0); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want %q", err, reason)
		}
	}
}

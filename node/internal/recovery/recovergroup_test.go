package recovery

import (
	"fmt"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// Group 1 was on nodes 4 to 7, of which 4 and 5 survive. The idle nodes 8 and 9 would put
// a second member into the domain of a survivor.
func TestRecoverGroupSpreadsItsMembers(t *testing.T) {
	domains := []string{"c", "c", "d", "d", "a", "b", "c", "d", "a", "b"}
	for name, label := range map[string]func(*directory.Identity, string){
		"zones":         func(n *directory.Identity, domain string) { n.Zone = domain },
		"organisations": func(n *directory.Identity, domain string) { n.Organisation = domain },
	} {
		f := &directory.Founding{Threshold: 1, Policy: directory.FirstPolicy(protocol.Newest), Groups: []directory.FoundingGroup{
			{Nodes: []int{0, 1, 2, 3}}, {ID: 1, Nodes: []int{4, 5, 6, 7}, Ranges: directory.Everything()}}}
		for id, domain := range domains {
			f.Nodes = append(f.Nodes, directory.Identity{Node: placement.Node{Key: numberedKey("node", id), Address: fmt.Sprint("node:", id+1)}})
			label(&f.Nodes[id], domain)
		}
		s := directory.NewCopy(f, nil, nil).Snapshot
		for _, c := range []struct{ down, want []int }{
			{nil, []int{4, 5, 0, 2}},
			{[]int{0}, []int{4, 5, 1, 2}},
			{[]int{0, 1, 2, 8, 9}, []int{4, 5, 3, 6}}, // node 6 is missing, but not known to be down
		} {
			for _, id := range c.down {
				s.Node(id).DownSince = 1
			}
			r := &refounding{directory: s, group: s.Group(1), command: &directory.Refound{Destroyed: []int{7}}, survivors: &fenced{homes: map[int]string{4: "", 5: ""}}}
			if _, err := r.chooseMembers(); err != nil || !slices.Equal(r.command.Nodes, c.want) {
				t.Errorf("%s, with nodes %v down: the members are %v, want %v: %v", name, c.down, r.command.Nodes, c.want, err)
			}
		}
	}
}

func TestSurvivorOfAClosedEpochKnowsNoLostSlot(t *testing.T) {
	for epoch, want := range []message.Seq{28, 29} {
		r := &replica{report: &workcopy.Survivor{Epoch: uint64(epoch), Known: 29}}
		if r.compareWith(&placement.Configuration{Epoch: 1}, 28); r.report.Known != want {
			t.Errorf("a survivor of epoch %d knows slot %d, want %d", epoch, r.report.Known, want)
		}
	}
}

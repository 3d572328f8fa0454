package planner

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Group 0 can fill the disks of its members long after it is to own nothing. The members of a merging
// group exchange it for other seats, and a drain that fits could stall if they needed room for both.
func TestRoomBesideGroupsThatGiveUpTheirData(t *testing.T) {
	for name, x := range map[string]struct {
		nodes int
		group group
		room  int64 // of its members
	}{
		"an ordinary group":             {8, group{row: &directory.Group{ID: 1}}, 20},
		"a merging group":               {8, group{row: &directory.Group{ID: 1, Merging: true}}, 80},
		"a group that this plan merges": {8, group{row: &directory.Group{ID: 1}, available: true}, 80},
		"group 0 of a large cluster":    {dedicatedAbove + 1, group{row: &directory.Group{}, first: true}, 20},
	} {
		s, settings := &directory.Snapshot{Policy: &directory.Policy{}, Head: &directory.Head{GroupSize: 4}}, directory.DefaultSettings()
		for id := range x.nodes {
			s.Nodes = append(s.Nodes, &directory.Node{ID: id})
		}
		c, g := project(s, true), &x.group
		for _, n := range c.nodes {
			n.capacity.Disk = directory.Disk{Level: directory.Roomy, Bytes: 100}
		}
		c.groups, g.members, g.usage.Bytes, g.copies = []*group{g}, c.nodes[:4], 50, 10
		c.survey(&settings)
		c.goal.groups = 0 // every available group is surplus
		if c.mergeGroups(); g.available && g.counted {
			t.Fatalf("%s: it does not merge", name)
		}
		c.replace(g, c.nodes[1], c.nodes[4])
		for id, room := range map[int]int64{0: x.room, 1: 80, 4: x.room, 5: 80} {
			if n := c.nodes[id]; !n.hasRoom(room) || n.hasRoom(room+1) {
				t.Errorf("%s: node %d does not have room for exactly %d bytes", name, id, room)
			}
		}
	}
}

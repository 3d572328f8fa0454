package health

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/tool/scalesim"
	"github.com/tagma-db/tagma/pbft"
)

// reportDisk lets a node report some levels in turn, with evict-after between them.
func reportDisk(c *scalesim.Cluster, id int, levels ...directory.DiskLevel) {
	for _, level := range levels {
		c.Now += c.Policy.Settings.EvictAfter
		c.Edit(func(d *directory.Directory) { d.SetDisk(id, directory.Disk{Level: level}) })
	}
}

func TestHeldBackOnlyWhileTheLimitAloneDeniesASeat(t *testing.T) {
	wasFull := []directory.DiskLevel{directory.Full, directory.Roomy}
	for name, x := range map[string]struct {
		levels []directory.DiskLevel
		edit   func(*directory.Node)
		want   bool
	}{
		"never full":      {},
		"still full":      {levels: wasFull[:1]},
		"tight":           {levels: []directory.DiskLevel{directory.Full, directory.Tight}},
		"fair":            {levels: []directory.DiskLevel{directory.Full, directory.Fair}, want: true},
		"roomy":           {levels: wasFull, want: true},
		"below its limit": {levels: wasFull, edit: func(n *directory.Node) { n.Groups = n.Groups[1:] }},
		"above its limit": {levels: []directory.DiskLevel{directory.Full, directory.Full, directory.Roomy}, want: true},
		"evicted":         {levels: wasFull, edit: func(n *directory.Node) { n.State = directory.Evicted }},
		"down":            {levels: wasFull, edit: func(n *directory.Node) { n.DownSince = 1 }},
		"draining":        {levels: wasFull, edit: func(n *directory.Node) { n.State = directory.Draining }},
	} {
		c := model(t, scalesim.Options{Nodes: 6, GroupSize: 4})
		reportDisk(c, 1, x.levels...)
		n := *c.Node(1)
		if x.edit != nil {
			x.edit(&n)
		}
		if got := heldBack(c.Snapshot, &n); got != x.want {
			t.Errorf("%s: held back is %v", name, got)
		}
		if heldBack(directorytest.Convicted(c.Snapshot, 1, pbft.ChargeEquivocation, 0), &n) {
			t.Errorf("%s: a convicted node counts as held back", name)
		}
	}
}

// Nodes 0 to 5 form one group, and the others have no seat.
func TestZoneRemedyReleasesOnlyANodeThatHelps(t *testing.T) {
	const none, sixth = "group ls", "node set 6 --capacity 2"
	for name, x := range map[string]struct {
		zones      string // a space stands for no zone
		group      uint64
		held       int
		ineligible bool
		want       string
	}{
		"in the short zone":         {zones: "abcaccbb", held: 6, want: sixth},
		"in no zone":                {zones: "  accc b", held: 6, want: sixth},
		"a member":                  {zones: "abcaccbb", held: 1, want: none},
		"in the crowded zone":       {zones: "abcacccb", held: 6, want: none},
		"in that zone, in capitals": {zones: "abcaccCb", held: 6, want: none},
		"in a zone at the limit":    {zones: "abcaccab", held: 6, want: none},
		"no zone is crowded":        {zones: "abcabcdb", held: 6, want: none},
		"ineligible, for group 0":   {zones: "abcaccbb", held: 6, ineligible: true, want: none},
		"ineligible, for any other": {zones: "abcaccbb", group: 1, held: 6, ineligible: true, want: sixth},
	} {
		z := zoneSupply{size: 6}
		for id, zone := range x.zones {
			n := Node{ID: id, Zone: strings.TrimSpace(string(zone)), State: directory.Active.String(), Eligible: true, Capacity: 2}
			if id < 6 {
				n.Groups = []uint64{x.group}
			}
			z.nodes = append(z.nodes, n)
		}
		z.nodes[x.held].HeldBack, z.nodes[x.held].Eligible = true, !x.ineligible
		if got := z.remedy(true).Command; got != x.want {
			t.Errorf("%s: %q, want %q", name, got, x.want)
		}
		if got := z.remedy(false).Command; got != "config set rebalance on" {
			t.Errorf("%s, without rebalancing: %q", name, got)
		}
	}
}

// crowdedGroups returns groups 1 and 2 with three members in zone a. Zone c has node 5, and node 6, which is held back.
func crowdedGroups(groupOf5, groupOf6 uint64) zoneSupply {
	z := zoneSupply{size: 6}
	for id, zone := range "aaabbcc" {
		z.nodes = append(z.nodes, Node{ID: id, Zone: string(zone), State: directory.Active.String(), Eligible: true, Capacity: 1, Groups: []uint64{1, 2}})
	}
	z.nodes[5].Groups = []uint64{groupOf5}
	z.nodes[6].Groups, z.nodes[6].HeldBack = []uint64{groupOf6}, true
	return z
}

func TestZoneRemedyConsidersEveryCrowdedGroup(t *testing.T) {
	for _, z := range []zoneSupply{crowdedGroups(1, 2), crowdedGroups(2, 1)} {
		if got := z.remedy(true); got != z.nodes[6].Release() {
			t.Errorf("with node 6 in groups %v, the remedy is to %v", z.nodes[6].Groups, got)
		}
	}
}

func TestZoneRemedyStartsMissingNodesBeforeItReleasesOne(t *testing.T) {
	z := crowdedGroups(1, 2)
	z.nodes[3].Down = true
	if got := z.remedy(true); got.Command != "node ls" {
		t.Errorf("the remedy is to %v", got)
	}
}

func TestHeldBackHasItsDocumentedNameInJSON(t *testing.T) {
	if got, err := json.Marshal(Node{HeldBack: true}); err != nil || !strings.Contains(string(got), `"held_back":true`) {
		t.Errorf("got %s, %v", got, err)
	}
}

// Two nodes of zone c have no seats when all disks fill up for a while, so their limit is none.
func TestFollowingTheZoneRemedySpreadsGroupsAfterFullDisks(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 9, GroupSize: 6, ZoneOf: strings.Split("abcabcabc", "")})
	apply := func(command directory.Command) {
		t.Helper()
		if err := c.Run(command); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Settle(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	exposed := func() bool {
		return slices.ContainsFunc(c.LiveGroups(), func(g *directory.Group) bool {
			var members [3]int
			for _, id := range g.Seats.Nodes {
				members[id%3]++
			}
			return members != [3]int{2, 2, 2}
		})
	}
	apply(&directory.SetNodeState{Nodes: []int{5, 8}, State: directory.Draining})
	for id := range c.Nodes {
		reportDisk(c, id, directory.Full, directory.Roomy)
	}
	apply(&directory.SetNodeState{Nodes: []int{5, 8}, State: directory.Active})
	if !exposed() {
		t.Fatal("the groups have spread without a remedy")
	}

	for steps := 0; exposed(); steps++ {
		remedy := zoneSupply{Nodes(c.Snapshot), 6}.remedy(true)
		var command directory.SetCapacity
		if _, err := fmt.Sscanf(remedy.Command, "node set %d --capacity %d", &command.Node, &command.Units); err != nil || command.Node%3 != 2 || steps == 3 {
			t.Fatalf("step %d is to %v", steps+1, remedy)
		}
		apply(&command)
	}
}

// No group has too many members in a zone until the planner has carried out the drain.
func TestForecastOfADrainNamesTheNodeThatIsHeldBack(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 9, GroupSize: 6, ZoneOf: strings.Split("abcabcabc", "")})
	reportDisk(c, 5, directory.Full, directory.Roomy)
	after, err := c.Preview(&directory.SetNodeState{Nodes: []int{8}, State: directory.Draining}, c.Now)
	if err != nil {
		t.Fatal(err)
	}
	var i Impact
	i.Forecast(t.Context(), c.Snapshot, after)
	if got := strings.Join(i.Warnings, "\n"); !strings.Contains(got, "`tagma node set 5 --capacity 1`") {
		t.Errorf("the warnings are %q", got)
	}
}

func TestZoneRemedyLooksBeyondANodeOfTheCrowdedZone(t *testing.T) {
	z := crowdedGroups(1, 2)
	z.nodes[0].HeldBack, z.nodes[6].Eligible = true, false // eligibility matters only for group 0
	if got, found := z.heldBackSpare(); !found || got.ID != 6 {
		t.Errorf("got node %d, %v", got.ID, found)
	}
}

// Once the planner has finished, no node is left to name zone d.
func TestForecastOfARemovalNamesTheZoneThatItEmpties(t *testing.T) {
	c := model(t, scalesim.Options{Nodes: 5, GroupSize: 4, ZoneOf: strings.Split("abcda", "")})
	after, err := c.Preview(&directory.SetNodeState{Nodes: []int{3}, State: directory.Leaving}, c.Now)
	if err != nil {
		t.Fatal(err)
	}
	var i Impact
	i.Forecast(t.Context(), c.Snapshot, after)
	if got := strings.Join(i.Warnings, "\n"); !strings.Contains(got, "--zone d`") {
		t.Errorf("the warnings are %q", got)
	}
}

package recovery

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

func hostAddress(number int) string { return fmt.Sprintf("host-%d:7400", number) }

// zonedState has nodes in zones in turn, each zone of its own organisation if there are four. The last nodes are ineligible.
func zonedState(t *testing.T, version, nodes, size, zones, ineligible int) firstState {
	f := &directory.Founding{Threshold: 1, Policy: directory.FirstPolicy(version)}
	for id := range nodes {
		n := directory.Identity{Node: placement.Node{Key: numberedKey("node", id), Address: hostAddress(id), Zone: fmt.Sprint("zone-", id%zones)}}
		if zones == 4 {
			n.Organisation = fmt.Sprint("org-", id%zones)
		}
		if f.Nodes = append(f.Nodes, n); id >= nodes-ineligible {
			f.Ineligible = append(f.Ineligible, id)
		}
	}
	f.Groups = planner.Layout(f.Nodes, size)
	noError(t, f.Check())
	return firstState{State: &workcopy.State{Genesis: &client.Genesis{}, Directory: directory.NewCopy(f, nil, nil).Snapshot, Protocol: version}}
}

func (s firstState) after(t *testing.T, commands ...directory.Command) firstState {
	state := *s.State
	for _, x := range commands {
		var err error
		state.Directory, err = state.Directory.Preview(x, 1)
		noError(t, err)
	}
	return firstState{State: &state}
}

// withSpare adds an ineligible node to four.
func (s firstState) withSpare(t *testing.T) firstState {
	return s.after(t, &directory.AddNodes{Nodes: []directory.Identity{{Node: placement.Node{Key: numberedKey("node", 4), Address: hostAddress(4)}}}})
}

func onHosts(numbers ...int) (to NewCluster) {
	for _, number := range numbers {
		to.Nodes = append(to.Nodes, client.GenesisNode{Address: hostAddress(number)})
	}
	return to
}

func (s firstState) mustLayOut(t *testing.T, to NewCluster) *layout {
	t.Helper()
	l, err := s.layOut(to)
	noError(t, err)
	for seat, id := range l.seats[0] {
		if seat != id || l.hosts[id].Ineligible {
			t.Fatalf("group 0 has nodes %v of %+v", l.seats[0], l.hosts)
		}
	}
	return l
}

// seatsAt counts the groups that the node at an address joins, or returns -1 if there is none.
func (l *layout) seatsAt(number int) int {
	id := slices.IndexFunc(l.hosts, func(h newHost) bool { return h.Address == hostAddress(number) })
	if id < 0 {
		return -1
	}
	return len(slices.DeleteFunc(slices.Clone(l.seats), func(members []int) bool { return !slices.Contains(members, id) }))
}

func (l *layout) requireNotes(t *testing.T, want ...string) {
	t.Helper()
	if !slices.EqualFunc(l.notes, want, strings.Contains) {
		t.Errorf("the notes are %q, want %q", l.notes, want)
	}
}

func TestRestrictionsSurviveAnyOrderOfNodes(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, c := range []struct{ nodes, size, zones, ineligible int }{{8, 4, 4, 1}, {16, 4, 4, 6}, {6, 6, 3, 0}, {9, 6, 3, 2}, {12, 6, 3, 3}, {18, 9, 3, 3}} {
		s := zonedState(t, protocol.Newest, c.nodes, c.size, c.zones, c.ineligible)
		for range 30 {
			l, seats := s.mustLayOut(t, onHosts(random.Perm(c.nodes)...)), make([]int, c.nodes)
			for number, old := range s.Directory.Nodes {
				h := l.hosts[slices.IndexFunc(l.hosts, func(h newHost) bool { return h.Address == old.Address })]
				if seats[number] = l.seatsAt(number); h.Zone != old.Zone || h.Organisation != old.Organisation || h.Ineligible == old.Eligible {
					t.Fatalf("%+v: %+v has become %+v", c, old, h)
				}
			}
			keepsOrder := !slices.ContainsFunc(l.hosts, func(h newHost) bool { return h.ID != h.former })
			surplus := 0 // seats of group 0 that the order has forced on zones, beyond their share
			for group, members := range l.seats {
				inZone := map[string]int{}
				for _, id := range members {
					inZone[l.hosts[id].Zone]++
					crowded := inZone[l.hosts[id].Zone] > quorum.Size(c.size).Outages()
					if crowded && group == 0 && keepsOrder {
						surplus++
					} else if crowded || len(members) != c.size {
						t.Fatalf("%+v: a group has nodes %v of %+v", c, members, l.hosts)
					}
				}
			}
			if slices.Max(seats) > slices.Min(seats)+1+min(surplus, 1) || strings.Contains(strings.Join(l.notes, ""), "warning") {
				t.Fatalf("%+v: the nodes have %v seats: %q", c, seats, l.notes)
			}
		}
	}
}

func TestOnlyAnIneligibleHostChangesTheOrder(t *testing.T) {
	s := zonedState(t, protocol.Newest, 9, 4, 4, 1)
	drained := s.after(t, &directory.SetNodeState{Nodes: []int{1}, State: directory.Draining})
	for _, c := range []struct {
		state       firstState
		named, want []int
		notes       []string
	}{
		{s, []int{0, 4, 1, 5, 2, 6, 3, 7, 8}, []int{0, 4, 1, 5, 2, 6, 3, 7, 8}, nil},
		{drained, []int{0, 1, 2, 3, 4, 5}, []int{0, 1, 2, 3, 4, 5}, []string{"drain it again"}},
		{s, []int{0, 8, 1, 2, 3}, []int{0, 1, 2, 3, 8}, []string{"another order"}},
	} {
		l := c.state.mustLayOut(t, onHosts(c.named...))
		l.requireNotes(t, c.notes...)
		if !slices.EqualFunc(l.hosts, c.want, func(h newHost, number int) bool { return h.Address == hostAddress(number) }) {
			t.Errorf("%v have become %+v", c.named, l.hosts)
		}
	}
}

func TestOldAddressesKeepTheirSeats(t *testing.T) {
	s := zonedState(t, protocol.Newest, 12, 6, 3, 1)
	l := s.mustLayOut(t, NewCluster{})
	for i, g := range s.Directory.LiveGroups() {
		if !slices.Equal(l.seats[i], g.Seats.Nodes) {
			t.Errorf("group %d moves from %v to %v", g.ID, g.Seats.Nodes, l.seats[i])
		}
	}
	l.requireNotes(t)
}

func TestOldAddressesKeepTheirIDsWherePossible(t *testing.T) {
	for _, c := range []struct{ members, want []int }{
		{[]int{3, 0, 2, 1}, []int{0, 1, 2, 3, 4, 5, 6, 7}},
		{[]int{6, 0, 3, 2}, []int{0, 6, 2, 3, 4, 5, 1, 7}},
	} {
		s := zonedState(t, protocol.Newest, 8, 4, 8, 0)
		s.Directory.Groups[0].Seats.Nodes = c.members
		l := s.mustLayOut(t, NewCluster{})
		if !slices.EqualFunc(l.hosts, c.want, func(h newHost, number int) bool { return h.Address == hostAddress(number) }) {
			t.Errorf("with group 0 on %v, the hosts are %+v", c.members, l.hosts)
		}
		if slices.IsSorted(c.want) {
			l.requireNotes(t)
		} else {
			l.requireNotes(t, ": host-6:7400 is node 1, host-1:7400 is node 6")
		}
	}
}

func TestOperatorsMayTrustAnIneligibleHost(t *testing.T) {
	s, to := zonedState(t, protocol.Newest, 8, 4, 4, 2), onHosts(0, 1, 2, 6, 7)
	if _, err := s.layOut(to); err == nil || !strings.Contains(err.Error(), "--eligible") {
		t.Errorf("without a flag: %v", err)
	}
	to.Eligible = []string{hostAddress(7)}
	if l := s.mustLayOut(t, to); l.hosts[3].Address != hostAddress(7) || !l.hosts[4].Ineligible {
		t.Errorf("the hosts are %+v", l.hosts)
	}
}

func TestUnknownHostsAreNamed(t *testing.T) {
	s, to := zonedState(t, protocol.Newest, 8, 4, 4, 1), onHosts(0, 1, 2, 3, 4, 5, 6, 20)
	s.mustLayOut(t, to).requireNotes(t, "zones, but none is known for host-20:7400", "organisations, but none is known for host-20:7400", "kept host-7:7400 out of group 0")
	to.Nodes[7].Zone, to.Nodes[7].Organisation, to.Ineligible = "zone-3", "org-3", []string{hostAddress(20)}
	to.Nodes[6].Zone = "zone-9"
	l := s.mustLayOut(t, to)
	if l.requireNotes(t, `host-6:7400 moves from zone "zone-2" to "zone-9"`); !l.hosts[7].Ineligible || l.hosts[6].Zone != "zone-9" {
		t.Errorf("the hosts are %+v", l.hosts)
	}
}

func TestLayoutRefusesWhatBreaksARestriction(t *testing.T) {
	s, unknown := zonedState(t, protocol.Newest, 8, 4, 4, 2), onHosts(0, 1, 2, 3)
	unknown.Ineligible = []string{hostAddress(5)}
	for reason, to := range map[string]NewCluster{"only 3 of the 5 nodes are eligible": onHosts(0, 1, 2, 6, 7), "there are only 3 nodes": onHosts(0, 1, 2), "not in the new cluster": unknown} {
		if _, err := s.layOut(to); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%v, want %q", err, reason)
		}
	}
}

func TestOneGroupKeepsItsSizeOnlyBesideSpares(t *testing.T) {
	s := zonedState(t, protocol.Newest, 4, 4, 4, 0)
	spare := s.withSpare(t)
	for _, c := range []struct {
		state firstState
		to    NewCluster
		size  int
	}{{s, onHosts(10, 11, 12, 13, 14, 15, 16), 7}, {s, onHosts(0), 1}, {spare, onHosts(4, 0, 1, 2, 3), 4}, {spare, NewCluster{}, 4}, {spare, onHosts(0), 1}} {
		if l := c.state.mustLayOut(t, c.to); len(l.seats[0]) != c.size {
			t.Errorf("on %v, the group has nodes %v", c.to.Nodes, l.seats[0])
		}
	}
}

func TestUnfinishedResizeIsCompleted(t *testing.T) {
	for _, members := range zonedState(t, protocol.Newest, 9, 4, 3, 0).after(t, &directory.Resize{Size: 6}).mustLayOut(t, NewCluster{}).seats {
		if len(members) != 6 {
			t.Errorf("a group has nodes %v", members)
		}
	}
}

func TestDrainsAndCapacitiesSurvive(t *testing.T) {
	all, drain := onHosts(0, 1, 2, 3, 4, 5, 6, 7), &directory.SetNodeState{Nodes: []int{7}, State: directory.Draining}
	for _, version := range []int{protocol.V5, protocol.Newest} {
		s := zonedState(t, version, 8, 4, 8, 0).after(t, drain, &directory.SetCapacity{Node: 5, Units: 2})
		l := s.mustLayOut(t, all)
		if l.requireNotes(t); l.seatsAt(7) != 0 || l.seatsAt(5) <= l.seatsAt(4) {
			t.Errorf("under protocol %d, the groups are %v", version, l.seats)
		}
		if l = s.mustLayOut(t, NewCluster{}); l.seatsAt(7) != -1 || !strings.Contains(l.notes[0], "left out host-7:7400") {
			t.Errorf("under protocol %d, the default has %+v: %q", version, l.hosts, l.notes)
		}
		if l = s.mustLayOut(t, onHosts(0, 1, 2, 7)); !strings.Contains(l.notes[0], "holds data again") {
			t.Errorf("under protocol %d, on too few nodes: %q", version, l.notes)
		}
	}
}

// withRecord returns the state with the operator's record of a later one.
func (s firstState) withRecord(later firstState) firstState {
	record := *later.Directory
	record.Version = s.Directory.Version + 1
	s.records = files.Records{{Genesis: s.Genesis, Copy: &directory.Copy{Snapshot: &record}}}
	return s
}

// The new cluster inherits only the drains that the backup has.
func TestDrainAfterABackupIsNamed(t *testing.T) {
	s := zonedState(t, protocol.Newest, 8, 4, 8, 0)
	s = s.withRecord(s.after(t, &directory.SetNodeState{Nodes: []int{7}, State: directory.Draining}))
	s.mustLayOut(t, onHosts(0, 1, 2, 3, 4, 5, 6, 7)).requireNotes(t, "`tagma node drain 7`")
	s.mustLayOut(t, rehearsalOn(0, 1, 2, 3, 4, 5, 6, 7)).requireNotes(t, "`tagma node drain 7 --dir REHEARSAL-DIR`", "real cluster's addresses")
}

func TestRestrictionsAfterABackupApply(t *testing.T) {
	s := zonedState(t, protocol.Newest, 8, 4, 8, 0)
	s = s.withRecord(s.after(t, &directory.SetNodeState{Nodes: []int{1}, State: directory.Leaving},
		&directory.AddNodes{Nodes: []directory.Identity{{Node: placement.Node{Key: numberedKey("node", 8), Address: hostAddress(8), Zone: "far"}}}}))
	if l := s.mustLayOut(t, NewCluster{}); l.seatsAt(1) != -1 {
		t.Errorf("a host that was removed later is among %+v", l.hosts)
	}
	if l := s.mustLayOut(t, onHosts(8, 0, 2, 3, 4)); !l.hosts[4].Ineligible || l.hosts[4].Zone != "far" {
		t.Errorf("a host that was added later is among %+v", l.hosts)
	}
}

func TestGenesisNamesTheSettingsOfAnOldState(t *testing.T) {
	s := largeState(t, numberedKey("operator", 0), 4, nil)
	policy := directory.FirstPolicy(protocol.V5)
	noError(t, policy.Set(directory.HistoryName, "0"))
	s.Directory.Policy, s.Protocol = &policy, protocol.V5
	g, err := s.propose(NewCluster{})
	noError(t, err)
	if g.Protocol != protocol.OldestServed || g.Settings[directory.HistoryName] != "0" {
		t.Errorf("the genesis has protocol %d and the settings %v", g.Protocol, g.Settings)
	}
}

func TestRestrictionsOfALaterClusterApply(t *testing.T) {
	s := zonedState(t, protocol.Newest, 8, 4, 8, 0)
	s.records = files.Records{{Genesis: &client.Genesis{Created: "2026-01-01T00:00:00Z"}, Copy: &directory.Copy{Snapshot: zonedState(t, protocol.Newest, 8, 4, 8, 1).Directory}}}
	if l := s.mustLayOut(t, NewCluster{}); !l.hosts[7].Ineligible {
		t.Errorf("the hosts are %+v", l.hosts)
	}
}

func TestRemovedHostHoldsDataOnlyIfNamedOrAddedAgain(t *testing.T) {
	removed := zonedState(t, protocol.Newest, 4, 4, 4, 0).withSpare(t).after(t, &directory.SetNodeState{Nodes: []int{4}, State: directory.Leaving})
	if n := removed.Directory.Node(4); n.State != directory.Removed {
		t.Fatalf("the node is %+v", n)
	}
	if l := removed.mustLayOut(t, onHosts(0, 1, 2, 3, 4)); l.hosts[4].drained {
		t.Errorf("if named, it is %+v", l.hosts[4])
	}
	again := removed.after(t, &directory.AddNodes{Eligible: true, Nodes: []directory.Identity{{Node: placement.Node{Key: numberedKey("new", 4), Address: hostAddress(4)}}}})
	if l := again.mustLayOut(t, NewCluster{}); len(l.hosts) != 5 || l.hosts[4].Ineligible {
		t.Errorf("if added again, the hosts are %+v", l.hosts)
	}
}

func TestDrainedHostFillsGroupZeroIfNoOtherMay(t *testing.T) {
	s := zonedState(t, protocol.Newest, 8, 4, 8, 2).after(t, &directory.SetNodeState{Nodes: []int{3}, State: directory.Draining})
	s.mustLayOut(t, onHosts(0, 1, 2, 3, 6, 7)).requireNotes(t, "host-3:7400 was drained or removed, and holds data again")
}

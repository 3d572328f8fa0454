package recovery

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// This file decides which nodes a restored or recovered cluster has, and which groups each of them joins.
//
// The new nodes have new keys and IDs, so only an address says that one is a host of the old cluster. Whatever
// operators had decided about that host must still hold, or a recovery would put an untrusted host into group 0,
// or leave a whole group in one zone:
//
//  1. The hosts are those that the operator names, or else the old cluster's.
//  2. Each takes its zone, organisation and restrictions from the newest record of its address. A convicted one is left out.
//  3. The planner deals out the seats. Group 0 gets the first hosts if all of those are eligible, so that named nodes keep their order.
//  4. The members of group 0 get the first IDs, as a genesis requires. Without named nodes, a host keeps its ID where that allows.
//
// For example, the operator names A to E, and A was not eligible for group 0. That group gets B to E, which become
// nodes 0 to 3. A becomes node 4, and joins only other groups.

// maxRestoredSeats bounds the average seats of a new node, so that rounding gives none too many.
const maxRestoredSeats = directory.MaxSeats - quorum.MaxN

// newHost is a node of the new cluster.
type newHost struct {
	client.GenesisNode
	former  int  // its place among the named nodes, or else its ID in the state
	known   bool // an old node had its address
	drained bool // it gets no seat
}

// layout is the nodes and groups of a new cluster.
type layout struct {
	state firstState
	named bool      // the operator has named the nodes
	hosts []newHost // by ID, once arrange has returned
	seats [][]int   // by live group of the state
	notes []string

	convicted []string // the addresses that were left out for that
	migration bool     // a convicted host that holds replicas stays
	rehearsal bool     // the old cluster keeps running on its hosts
}

func (l *layout) note(format string, args ...any) {
	l.notes = append(l.notes, fmt.Sprintf(format, args...))
}

// layOut places the old groups on the nodes that to names, or on the old addresses.
func (s firstState) layOut(to NewCluster) (*layout, error) {
	nodes, err := s.namedNodes(to)
	if err != nil {
		return nil, err
	}
	l := &layout{state: s, named: len(nodes) > 0, migration: to.Migrate, rehearsal: to.Rehearsal}
	for at, n := range nodes {
		l.hosts = append(l.hosts, newHost{GenesisNode: n, former: at})
	}
	if !l.named {
		l.hosts = s.formerHosts()
	}
	if err := cmp.Or(l.excludeConvicted(to.Pardoned), l.restrict(to)); err != nil {
		return nil, err
	}
	if err := l.arrange(); err != nil {
		return nil, err
	}
	l.noteUnknownHosts()
	l.noteUninherited()
	l.noteLaterConvictions()
	l.noteRealAddresses()
	return l, nil
}

func (s firstState) namedNodes(to NewCluster) ([]client.GenesisNode, error) {
	nodes := slices.Clone(to.Nodes)
	for _, path := range to.Parts {
		p, err := files.ReadPartOf(directory.NodeKey, path)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(s.Directory.Nodes, func(n *directory.Node) bool { return n.Key == p.Key || slices.Contains(n.Former, p.Key) }) {
			return nil, advice.Refuse("create a new one with `tagma keygen node`", "%s is a node of the old cluster", path)
		}
		nodes = append(nodes, client.GenesisNode{Key: p.Key.String(), Address: p.Address, Zone: p.Zone, Organisation: p.Organisation})
	}
	return nodes, nil
}

// formerHosts returns the addresses of the old cluster's nodes, with those of group 0 first. A convicted node
// counts even if it has lost its seats, so that it can be pardoned.
func (s firstState) formerHosts() (hosts []newHost) {
	first := s.Directory.Groups[0].Seats.Nodes
	ids := slices.Clone(first)
	for _, n := range s.Directory.Nodes {
		if !slices.Contains(first, n.ID) && (n.State == directory.Active || len(n.Groups) > 0 || s.Directory.Convicted(n.ID)) {
			ids = append(ids, n.ID)
		}
	}
	for _, id := range ids {
		hosts = append(hosts, newHost{GenesisNode: client.GenesisNode{Address: s.formerNode(id).Address}, former: id})
	}
	return hosts
}

func (s firstState) formerNode(id int) directory.Node {
	n := *s.Directory.Nodes[id]
	if !protocol.Has(s.Protocol, protocol.Directory) { // the directory only repeats the genesis
		n.Node = s.Members.Nodes[id]
	}
	return n
}

// laterDirectories returns the records of the cluster that are newer than the state, oldest first.
func (s firstState) laterDirectories() (later []*directory.Snapshot) {
	for _, r := range s.records {
		if r.Genesis.CreatedAt().After(s.Genesis.CreatedAt()) || r.Genesis.ID() == s.Genesis.ID() && r.Version > s.Directory.Version {
			later = append(later, r.Snapshot)
		}
	}
	return later
}

// lastAt returns the last node that is known to have had each address. A backup may be older than a restriction.
func (s firstState) lastAt() map[string]directory.Node {
	last := map[string]directory.Node{}
	for i, d := range append([]*directory.Snapshot{s.Directory}, s.laterDirectories()...) {
		for _, removed := range []bool{true, false} { // another node may have taken the address of a removed one
			for _, row := range d.Nodes {
				n := *row
				if i == 0 {
					n = s.formerNode(n.ID)
				}
				if (n.State == directory.Removed) == removed {
					last[n.Address] = n
				}
			}
		}
	}
	return last
}

// restrict gives the hosts the labels and restrictions of their addresses. A label that the operator gives wins.
func (l *layout) restrict(to NewCluster) error {
	last := l.state.lastAt()
	for i := range l.hosts {
		h := &l.hosts[i]
		old, known := last[h.Address]
		if h.Zone != "" && old.Zone != "" && h.Zone != old.Zone {
			l.note("warning: %s moves from zone %q to %q", h.Address, old.Zone, h.Zone)
		}
		if h.Organisation != "" && old.Organisation != "" && h.Organisation != old.Organisation {
			l.note("warning: %s moves from organisation %q to %q", h.Address, old.Organisation, h.Organisation)
		}
		h.Zone, h.Organisation = cmp.Or(h.Zone, old.Zone), cmp.Or(h.Organisation, old.Organisation)
		h.Ineligible = h.Ineligible || known && !old.Eligible
		h.known, h.drained = known, old.Drained() && (!l.named || old.State != directory.Removed) // to name it is to add it again
	}
	return cmp.Or(l.editHosts("--eligible", to.Eligible, func(h *newHost) { h.Ineligible = false }),
		l.editHosts("--ineligible", to.Ineligible, func(h *newHost) { h.Ineligible = true }))
}

// editHosts changes the hosts that a flag names.
func (l *layout) editHosts(flag string, addresses []string, edit func(*newHost)) error {
	for _, address := range addresses {
		at := slices.IndexFunc(l.hosts, func(h newHost) bool { return h.Address == address })
		if at < 0 {
			return advice.Usage("give the address of one of the new nodes", "%s names %s, which is not in the new cluster", flag, address)
		}
		edit(&l.hosts[at])
	}
	return nil
}

func (l *layout) count(matches func(newHost) bool) (count int) {
	for _, h := range l.hosts {
		if matches(h) {
			count++
		}
	}
	return count
}

func (h newHost) takesSeats() bool     { return !h.drained }
func (h newHost) joinsGroupZero() bool { return !h.drained && !h.Ineligible }

// groupSize returns the old size. A cluster that was one group of all its nodes is that again, whatever their number.
func (l *layout) groupSize() int {
	old, eligible := l.state.Directory, l.count(newHost.joinsGroupZero)
	size := old.Head.GroupSize
	if l.named && len(old.LiveGroups()) == 1 && (len(l.hosts) < size || len(l.state.formerHosts()) <= size && eligible >= size) {
		return max(1, eligible)
	}
	return size
}

// arrange deals out the seats, and numbers the hosts.
func (l *layout) arrange() error {
	groups, size := l.state.Directory.LiveGroups(), l.groupSize()
	least := (len(groups)*size + maxRestoredSeats - 1) / maxRestoredSeats
	l.dropDrained(size, least)
	next := "name more nodes, with --node or --part for every node of the new cluster"
	if len(l.convicted) > 0 {
		next += "; the hosts that are convicted of lying were left out, so " + l.pardonAdvice()
	}
	switch nodes, eligible := len(l.hosts), l.count(newHost.joinsGroupZero); {
	case nodes < size:
		return advice.Refuse(next, "the groups have %d replicas each, and there are only %d nodes", size, nodes)
	case l.named && nodes < least:
		return advice.Refuse(next, "the %d groups need at least %d nodes, and there are only %d", len(groups), least, nodes)
	case eligible < size:
		next += "; if you now trust a host that was not eligible, add --eligible HOST:PORT"
		return advice.Refuse(next, "group 0 needs %d members, and only %d of the %d nodes are eligible for it", size, eligible, nodes)
	}
	if l.seats = l.deal(groups, size).Seats(); l.seats == nil {
		return advice.Refuse(next, "the %d nodes cannot hold the %d groups", len(l.hosts), len(groups))
	}
	l.renumber()
	return nil
}

// dropDrained leaves out the drained hosts that the operator has not named, unless the others are too few.
// One that is named among the first joins group 0, because it could not keep its ID otherwise.
func (l *layout) dropDrained(size, least int) {
	for i := range l.hosts {
		h := &l.hosts[i]
		if h.drained && (l.count(newHost.takesSeats) < max(size, least) || !h.Ineligible && l.count(newHost.joinsGroupZero) < size) {
			h.drained = false
			l.note("warning: %s was drained or removed, and holds data again because the other nodes are too few", h.Address)
		} else if h.drained && l.named && i < size && !h.Ineligible {
			h.drained = false
			l.note("warning: %s was drained, and holds data again because the first %d nodes form group 0; name it later, or drain it again", h.Address, size)
		} else if h.drained && !l.named {
			l.note("left out %s, which was drained or removed", h.Address)
		}
	}
	l.hosts = slices.DeleteFunc(l.hosts, func(h newHost) bool { return h.drained && !l.named })
}

// deal prefers the first named nodes for group 0, and without any the old seats.
func (l *layout) deal(groups []*directory.Group, size int) planner.Deal {
	d := planner.Deal{Size: size, PreferredZone: l.state.Directory.Policy.Settings.PreferredZone, Wanted: make([][]int, len(groups))}
	newID, kept := map[int]int{}, l.state.keptAt()
	for id, h := range l.hosts {
		n := &directory.Node{ID: id, Eligible: !h.Ineligible}
		n.Address = h.Address
		n.Zone, n.Organisation = h.Zone, h.Organisation
		if h.drained {
			n.State = directory.Draining
		}
		d.Nodes, d.Units = append(d.Nodes, n), append(d.Units, kept[h.Address].units)
		if l.named {
			d.Wanted[0] = append(d.Wanted[0], id)
		} else {
			newID[h.former] = id
		}
	}
	for i, g := range groups {
		for _, old := range g.Seats.Nodes {
			if id, stays := newID[old]; stays {
				d.Wanted[i] = append(d.Wanted[i], id)
			}
		}
	}
	return d
}

// renumber moves the members of group 0 to the front.
func (l *layout) renumber() {
	order := slices.Clone(l.seats[0])
	for id := range l.hosts {
		if !slices.Contains(l.seats[0], id) {
			order = append(order, id)
		}
	}
	if !l.named {
		order = l.keepIDs(order)
	}
	hosts, newID := make([]newHost, len(order)), make([]int, len(order))
	for id, old := range order {
		hosts[id], newID[old] = l.hosts[old], id
		hosts[id].ID = id
	}
	for _, members := range l.seats {
		for seat, old := range members {
			members[seat] = newID[old]
		}
	}
	slices.Sort(l.seats[0])
	l.hosts = hosts
	l.noteNewIDs()
}

// keepIDs rearranges an order that begins with group 0, so that it still does, and as many hosts as possible have their
// old IDs. Scripts and the Helm chart match a directory to its host by that number.
func (l *layout) keepIDs(order []int) []int {
	size, kept := len(l.seats[0]), slices.Repeat([]int{-1}, len(order))
	var others []int
	for at, host := range order {
		if id := l.hosts[host].former; id < len(order) && (id < size) == (at < size) {
			kept[id] = host
		} else {
			others = append(others, host)
		}
	}
	for _, host := range others {
		kept[slices.Index(kept, -1)] = host
	}
	return kept
}

// write gives a genesis the nodes and the groups.
func (l *layout) write(g *client.Genesis) {
	for _, h := range l.hosts {
		g.Nodes = append(g.Nodes, h.GenesisNode)
	}
	if len(l.seats) == 1 && len(l.seats[0]) == len(l.hosts) {
		return // one group of all nodes
	}
	for i, old := range l.state.Directory.LiveGroups() {
		saved := l.state.Part(old.ID)
		x := files.GenesisGroup{ID: old.ID, Nodes: l.seats[i], Ranges: saved.Ranges}
		if old.ID != 0 && saved.State.Seq != 0 {
			x.Base = files.NewGenesisBase(saved.State)
		}
		g.Groups = append(g.Groups, x)
	}
}

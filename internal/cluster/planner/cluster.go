package planner

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// node is a node with the seats that it will have.
type node struct {
	*directory.Node
	domain    domain
	host      string   // see labelHosts
	seats     []*group // of counted groups
	joined    int      // groups that this plan adds it to
	primaries int      // groups that it leads in their first view
	record    record   // as a learner
	outdated  bool     // it is not known to support the last upgrade, so it gets no new seat

	convicted bool // it gets no new seat

	capacity directory.Capacity
	quota    int  // seats that it should have
	handicap int  // see level
	heldBack bool // see HeldBack

	// Only with reports.
	outgoing  int64   // bytes that it still stores for group 0, if that is not counted
	share     int64   // in seats
	amounts   amounts // of its seats
	uncertain bool    // one of its groups has no current report

	account

	slackAbove, slackBelow int64 // added to the tolerance, in percent; see allowForStandIns
}

func (n *node) up() bool     { return n.DownSince == 0 }
func (n *node) active() bool { return n.State == directory.Active }
func (n *node) unfit() bool  { return !n.active() || !n.up() || n.outdated || n.convicted }

// absent reports whether the cluster has to do without a node that no operator has taken out of it.
func (n *node) absent() bool {
	return n.State == directory.Evicted || n.active() && n.unfit() && len(n.Groups) == 0
}

// load is the number of positions of the hash space that the node will store.
func (n *node) load() (sum int64) {
	for _, g := range n.seats {
		sum += g.weight
	}
	return sum
}

func ids(nodes []*node) []int {
	list := make([]int, len(nodes))
	for i, n := range nodes {
		list[i] = n.ID
	}
	return list
}

// group is a group with the members and the weight that it will have.
type group struct {
	row       *directory.Group // nil: this plan creates it
	members   []*node
	weight    int64  // positions of the hash space
	first     bool   // group 0
	counted   bool   // it should own an equal share; other groups should own nothing
	available bool   // a quorum of its current members is up
	flexible  bool   // its members may change for the sake of balance or spread
	edited    bool   // this plan names its members
	paused    bool   // its last move failed recently
	late      *node  // its learner, if that has missed a deadline
	expelled  *node  // the convicted member that it must lose now
	limit     record // the worst that a new member may have

	// Only with reports.
	report   *directory.LoadReport // may be nil or outdated
	usage    directory.Usage
	copies   int64 // bytes that its split needs beside usage
	amounts  amounts
	pressure amounts // see rank
	misfit   int64   // see readReports
	pieces   []piece // nil until they are needed
	moving   bool    // this plan moves its pieces, or others to it, or splits its shards
	volume
}

func (g *group) seated(n *node) bool { return g.row != nil && slices.Contains(g.row.Seats.Nodes, n.ID) }

// ownsShare reports whether a group has more of the hash space than the keyspaces that operators have placed.
func (g *group) ownsShare() bool { return g.row == nil || g.weight > int64(len(g.row.Ranges)) }

// admits reports whether a node may become a member.
func (g *group) admits(n *node) bool {
	return g.suits(n) && n.record <= g.limit && n.hasRoomFor(g)
}

// suits is admits without regard to the node's disk and record.
func (g *group) suits(n *node) bool {
	return !n.unfit() && (n.Eligible || !g.first) && len(n.Groups)+n.joined < directory.MaxSeats
}

// cluster is the projected cluster, with the plan that has been applied to it so far.
type cluster struct {
	size      int
	rebalance bool
	measured  bool     // reports decide on moves between counted groups
	sized     bool     // nodes have accounts; see room.go
	postponed bool     // a copy waits for a report, or for room that another change may free
	anyLate   bool     // some node has been late as a learner
	nodes     []*node  // by ID
	groups    []*group // ascending by ID, then new ones
	goal      goal
	pool      pool

	plan    directory.Plan // without the actions for edited
	edited  []*group       // in the order of their first edit
	running int            // changes that are under way or planned, and can make progress
	limit   int            // of running changes, and of actions in the plan
}

// project returns the cluster as it will be once all current changes have succeeded.
func project(s *directory.Snapshot, rebalance bool) *cluster {
	c := &cluster{size: s.Head.GroupSize, rebalance: rebalance, limit: directory.MaxActions, nodes: make([]*node, len(s.Nodes))}
	nodes, seats := make([]node, len(s.Nodes)), make([][seatsPerNode]*group, len(s.Nodes))
	for id, row := range s.Nodes {
		nodes[id] = node{Node: row, seats: seats[id][:0], outdated: !s.Supports(row), capacity: s.Capacity(id), quota: seatsPerNode}
		c.nodes[id] = &nodes[id]
	}
	rows := s.LiveGroups()
	groups := make([]group, len(rows))
	c.groups = make([]*group, len(rows))
	for i, row := range rows {
		groups[i] = c.projectGroup(row)
		c.groups[i] = &groups[i]
	}
	c.markConvicted(s)
	c.labelHosts()
	return c
}

// projectNew returns a cluster that has no groups yet, under the rules of the newest protocol.
func projectNew(nodes []*directory.Node, size int) *cluster {
	policy := directory.FirstPolicy(protocol.Newest)
	return project(&directory.Snapshot{Head: &directory.Head{GroupSize: size}, Policy: &policy, Nodes: nodes}, true)
}

func (c *cluster) projectGroup(row *directory.Group) group {
	g := group{row: row, first: row.ID == 0, members: c.lookup(row.Seats.Nodes), weight: int64(row.Ranges.Size())}
	g.members[row.Offset%uint64(len(g.members))].primaries++
	g.available = c.hasQuorum(row)
	g.flexible = g.available && row.Status.Number != 0 && !row.Resizing() && count(g.members, (*node).up) == len(g.members)
	if row.Want != nil {
		g.members = c.lookup(row.Want)
	}
	if m := &row.Orders.Move; m.Stage == directory.Copying && m.Source == row.ID {
		g.weight -= int64(m.Ranges.Size())
	} else if m.Stage == directory.Copying {
		g.weight += int64(m.Ranges.Size())
	}
	if g.available && (row.Resizing() || row.Status.Number == 0) {
		c.running++
	}
	return g
}

// hasQuorum is always true of group 0, without which no plan takes effect.
func (c *cluster) hasQuorum(row *directory.Group) bool {
	return row.ID == 0 || !row.Condemned() && count(row.Seats.Nodes, func(id int) bool { return c.nodes[id].up() }) >= row.Seats.Size().Quorum()
}

// group returns a live group, as long as the plan has neither created nor retired any.
func (c *cluster) group(id uint64) *group {
	at, _ := slices.BinarySearchFunc(c.groups, id, func(g *group, id uint64) int { return cmp.Compare(g.row.ID, id) })
	return c.groups[at]
}

func (c *cluster) lookup(list []int) []*node {
	nodes := make([]*node, len(list))
	for i, id := range list {
		nodes[i] = c.nodes[id]
	}
	return nodes
}

// survey sets the goal, and counts the seats of each node. A node that is down still
// counts while it has a seat, so that a restart moves no data.
func (c *cluster) survey(settings *directory.Settings) {
	present := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.active() || n.absent() })
	absent := slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.absent() })
	for _, g := range c.groups {
		if g.first {
			g.counted = len(present) <= dedicatedAbove && (len(present)+min(len(absent), len(present)) <= dedicatedAbove || g.ownsShare())
		} else {
			g.counted = !g.row.Merging
		}
	}
	spread := c.setGoal(present, absent, settings.Tolerance)
	for _, g := range c.groups {
		for _, n := range g.members {
			if g.counted {
				n.seats = append(n.seats, g)
			} else if g.first {
				n.outgoing += g.bytes()
			}
		}
	}
	if c.measured { // the members of a new group give up another seat, which relieves them
		slices.SortStableFunc(present, func(a, b *node) int { return cmp.Compare(b.bytes()/int64(b.quota), a.bytes()/int64(a.quota)) })
	}
	c.pool = newPool(present, spread, c.goal.groups)
}

// fits reports whether the plan has space for more actions.
func (c *cluster) fits(actions int) bool { return len(c.plan)+len(c.edited)+actions <= c.limit }

// mayStart reports whether more changes may run at once.
func (c *cluster) mayStart(changes int) bool { return c.fits(changes) && c.running+changes <= c.limit }

// setMembers plans a group's members.
func (c *cluster) setMembers(g *group, members []*node) {
	if !g.edited {
		g.edited, c.edited = true, append(c.edited, g)
		if g.row == nil || !g.row.Resizing() {
			c.running++
		}
	}
	for _, n := range without(g.members, members...) {
		c.pool.release(n, g)
	}
	for _, n := range without(members, g.members...) {
		c.pool.assign(n, g)
	}
	g.members = members
}

func (c *cluster) replace(g *group, leaver, joiner *node) {
	c.setMembers(g, append(without(g.members, leaver), joiner))
}

func without[T comparable](list []T, drop ...T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(x T) bool { return slices.Contains(drop, x) })
}

func count[T any](list []T, match func(T) bool) (matches int) {
	for _, x := range list {
		if match(x) {
			matches++
		}
	}
	return matches
}

// trueFirst orders true before false.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

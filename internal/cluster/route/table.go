package route

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

// Group is the newest known epoch of a group. It is immutable, and its Config is the
// same pointer for as long as the epoch lasts. Only group 0 has a complete Chain.
type Group struct {
	*directory.Epoch
	Nodes   []int // node ID by seat; -1 if it is not known yet
	Guessed bool  // the directory has not confirmed all of Nodes

	row     *directory.Group
	version uint64 // of the newest directory that is known to contain row
}

// Seat returns the seat of a key, or -1.
func (g *Group) Seat(key auth.PublicKey) int { return slices.Index(g.Config.Members, key) }

// Ranges returns a copy of the group's known ranges of the hash space.
func (g *Group) Ranges() directory.Ranges { return slices.Clone(g.row.Ranges) }

// RolledBack reports whether the group has replaced another with a possible loss of writes.
func (g *Group) RolledBack(other uint64) bool { return other != 0 && g.row.LostFrom == other }

// First returns the group's first epoch.
func (g *Group) First() *directory.Epoch { return g.row.Origin.Epoch(g.Config, g.Config.Group) }

// Node is a node that a client can ask for routes.
type Node struct {
	ID int
	placement.Node
}

type knownNode struct {
	Node
	version uint64
}

// Table is what a client has verified of the directory. No entry is replaced by an older one.
type Table struct {
	// Floor is the oldest directory version whose routes may be used.
	Floor uint64
	// Reader is the client's key. A confined one accepts a redacted policy only with its own entry.
	Reader auth.PublicKey

	verifier     auth.Verifier
	groups       map[uint64]*Group // certified groups only
	nodes        map[int]knownNode // certified nodes only
	policy       *directory.Policy
	certified    *directory.Policy // the newest whole one that a certificate has proven, or nil
	certifiedRow []byte            // its row, if that is how it came
	verified     directory.Stamp   // the last, whose signatures need no second check
	generation   uint64
}

// NewTable starts from a copy of the directory, which may be version 0.
func NewTable(c *directory.Copy, v auth.Verifier) *Table {
	t := &Table{verifier: v, groups: map[uint64]*Group{}, nodes: map[int]knownNode{}, policy: c.Policy}
	t.put(c.Epoch, c.Groups[0], c.Version)
	t.Adopt(c.Snapshot, c.Epoch)
	return t
}

// Clone returns a table that changes independently.
func (t *Table) Clone() *Table {
	c := *t
	c.groups, c.nodes = maps.Clone(t.groups), maps.Clone(t.nodes)
	return &c
}

// Replace takes over the table of a successor cluster. Existing paths lead there from then on.
func (t *Table) Replace(next *Table) {
	next.generation = t.generation + 1
	*t = *next
}

// Generation rises whenever a group changes.
func (t *Table) Generation() uint64 { return t.generation }

// Group returns a group, or nil. Group 0 is always known.
func (t *Table) Group(id uint64) *Group { return t.groups[id] }

// Policy returns the newest known policy. For a confined Reader, it lists no other client.
func (t *Table) Policy() *directory.Policy { return t.policy }

// Node returns a node if it is known.
func (t *Table) Node(id int) (Node, bool) {
	n, ok := t.nodes[id]
	return n.Node, ok
}

// Nodes returns the known nodes by ascending ID. Some may have left the cluster.
func (t *Table) Nodes() (nodes []Node) {
	for _, id := range slices.Sorted(maps.Keys(t.nodes)) {
		nodes = append(nodes, t.nodes[id].Node)
	}
	return nodes
}

// Adopt adds a directory and an epoch of group 0 that the caller has verified.
func (t *Table) Adopt(s *directory.Snapshot, root *directory.Epoch) {
	t.advance(t.groups[0], root)
	t.learnPolicy(s.Policy, s.Version > 0 && !s.Redacted)
	for _, n := range s.Nodes {
		if n != nil && n.State != directory.Removed {
			t.learnNode(Node{n.ID, n.Node}, s.Version)
		}
	}
	for _, row := range s.LiveGroups() {
		t.learnGroup(row, s.Version)
	}
}

// Follow applies closings of a group as far as they verify.
func (t *Table) Follow(group uint64, x directory.Closings) {
	if g := t.groups[group]; g != nil {
		t.advance(g, g.Follow(x, t.verifier))
	}
}

func (t *Table) advance(g *Group, e *directory.Epoch) {
	if e.Config.Epoch > g.Config.Epoch {
		t.put(e, g.row, g.version)
	}
}

// Learn verifies a node's answer to GetRoute and adds what is new in it. It reports
// whether a group's members or ranges differ from what was known. It leaves the whole policy in r.
func (t *Table) Learn(r *control.Route) (changed bool, err error) {
	if t.Follow(0, r.Closings); len(r.Rows) == 0 {
		return false, nil
	}
	if stamp := r.Certificate.Summary().Directory; stamp != t.verified || stamp.Version == 0 {
		if _, err := r.Certificate.Stamp(t.groups[0].Config, t.verifier); err != nil {
			return false, err
		}
		t.verified = stamp
	}
	r.Rows = directory.ExpandPolicy(r.Rows, t.certified, t.certifiedRow)
	return t.learnRows(t.verified, r.Rows)
}

// Load adds a route that Learn accepted earlier, however many epochs have passed since.
func (t *Table) Load(r *control.Route) error {
	_, err := r.Certificate.Verify(t.groups[0].Config, t.verifier)
	if err == nil {
		_, err = t.learnRows(r.Certificate.Summary().Directory, r.Rows)
	}
	return err
}

func (t *Table) learnRows(stamp directory.Stamp, proofs []directory.Proof) (changed bool, err error) {
	rows, err := directory.OpenProofs(proofs, stamp.Root, t.Reader)
	if err != nil {
		return false, err
	}
	for _, r := range rows {
		policy, group, node := new(directory.Policy), new(directory.Group), new(directory.Node)
		switch key, value := r.Key, r.Value; {
		case key == directory.PolicyRow && r.Redacted:
			if codec.Decode(value, policy) == nil {
				t.learnPolicy(policy, false)
			}
		case key == directory.PolicyRow:
			if !t.hasCertified(value) && codec.Decode(value, policy) == nil {
				t.learnPolicy(policy, true)
				t.certifiedRow = slices.Clone(value)
			}
		case codec.Decode(value, group) == nil && key == directory.GroupRow(group.ID):
			changed = t.learnGroup(group, stamp.Version) || changed
		case codec.Decode(value, node) == nil && key == directory.NodeRow(node.ID):
			t.learnNode(Node{node.ID, node.Node}, stamp.Version+1) // a group's seat may still have its former key
		}
	}
	return changed, nil
}

// hasCertified reports whether an encoded policy is the known one or older. One of a fleet takes milliseconds to decode.
func (t *Table) hasCertified(policy []byte) bool {
	return t.certified != nil && directory.PolicyNumber(policy) <= t.certified.Number
}

func (t *Table) learnPolicy(p *directory.Policy, certified bool) {
	// The file that many confined clients share has the entry of none.
	addsOwnEntry := p.Number == t.policy.Number && t.policy.Client(t.Reader) == nil && p.Client(t.Reader) != nil
	if p.Number > t.policy.Number || addsOwnEntry {
		t.policy = p
	}
	if certified && (t.certified == nil || p.Number > t.certified.Number) {
		t.certified, t.certifiedRow = p, nil
	}
}

func (t *Table) learnNode(n Node, version uint64) {
	if old, ok := t.nodes[n.ID]; !ok || version > old.version {
		t.nodes[n.ID] = knownNode{n, version}
	}
}

func (t *Table) learnGroup(row *directory.Group, version uint64) (changed bool) {
	old := t.groups[row.ID]
	if old != nil && version <= old.version {
		return false
	}
	for seat, id := range row.Seats.Nodes {
		t.learnNode(Node{id, row.Seats.Members.Nodes[seat]}, version)
	}
	e := &directory.Epoch{Config: row.Config(t.groups[0].Config), Members: row.Seats.Members}
	if old != nil && (row.ID == 0 || old.Config.Epoch >= e.Config.Epoch) {
		e = old.Epoch
	}
	t.put(e, row, version)
	return old == nil || old.row.Seats.Members.Epoch != row.Seats.Members.Epoch || !slices.Equal(old.row.Ranges, row.Ranges)
}

// put stores a group whose epoch may be ahead of its row. Closings do not name node
// IDs, so those of newcomers are inferred until a newer row arrives.
func (t *Table) put(e *directory.Epoch, row *directory.Group, version uint64) {
	g := &Group{Epoch: e, row: row, version: version}
	recorded, next := row.Seats, row.Orders.Step.Next
	// Protocol 1 gave a newcomer the ID of its seat, and a client directory may have only the closings of that time.
	bySeat := len(t.groups) == 0 && version == 0 && len(e.Members.Nodes) == len(recorded.Nodes)
	for seat, member := range e.Members.Nodes {
		id := -1
		if at := recorded.Of(member.Key); at >= 0 {
			id = recorded.Nodes[at]
		} else if at := next.Of(member.Key); at >= 0 {
			id = next.Nodes[at]
		} else {
			g.Guessed = true
			if seat < len(recorded.Nodes) && (bySeat || recorded.Members.Nodes[seat].Address == member.Address) {
				id = recorded.Nodes[seat]
			}
		}
		g.Nodes = append(g.Nodes, id)
	}
	t.groups[row.ID] = g
	t.generation++
}

// owner returns the group with the newest claim to a position, or nil.
func (t *Table) owner(position uint64) (owner *Group) {
	for _, id := range slices.Sorted(maps.Keys(t.groups)) {
		if g := t.groups[id]; g.row.Ranges.Has(position) && (owner == nil || g.version > owner.version) {
			owner = g
		}
	}
	return owner
}

// target returns the group to which an owner is moving a position, or nil.
func (t *Table) target(owner *Group, position uint64) *Group {
	if m := owner.row.Orders.Move; m.Source == owner.row.ID && m.Stage < directory.Cancelled && m.Ranges.Has(position) {
		return t.groups[m.Target]
	}
	return nil
}

package directory

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Condemned reports whether the group has been given up and waits for a Refound.
func (g *Group) Condemned() bool { return g != nil && g.Successor != 0 }

// Retired reports whether a group has existed and is gone, which no later version undoes.
// An ID that Condemn has only reserved is not retired.
func (s *Snapshot) Retired(id uint64) bool {
	return id < s.Head.NextGroup && s.Group(id) == nil && !slices.ContainsFunc(s.Groups, func(g *Group) bool { return g != nil && g.Successor == id })
}

// Recovering reports whether a group that replaces another has yet to show that f+1 of its
// members have the recovered state. Rows do not say which group it replaces.
func (s *Snapshot) Recovering() bool {
	return slices.ContainsFunc(s.Groups, func(g *Group) bool { return g != nil && g.Origin.Base.Seq != 0 && g.Status.Number == 0 })
}

// Condemn stops a group for good, and freezes its entry.
type Condemn struct{ Group uint64 }

func (*Condemn) Tag() uint8            { return 21 }
func (x *Condemn) Code(c *codec.Coder) { codec.Numbers(c, &x.Group) }

func (x *Condemn) String() string {
	return fmt.Sprintf("Stop group %d for good. Its keyspaces are unavailable until `tagma recover group` has replaced it.", x.Group)
}

func (x *Condemn) run(d *Directory) error {
	g, err := d.existingGroup(x.Group)
	if err != nil {
		return err
	}
	if g.ID == 0 {
		return errors.New("group 0 keeps the directory; if it is lost, use `tagma recover quorum` or `tagma restore`")
	}
	g.Successor = d.Head().NextGroup
	d.editHead(func(h *Head) { h.NextGroup++ })
	d.putGroup(g)
	if m := g.Orders.Move; m.Undecided() {
		m.Stage, m.SourceLost = Cancelling, m.SourceLost || m.Source == g.ID
		d.advanceMove(m)
	}
	return d.requeueTask(d.Group(g.ID))
}

// Undecided reports whether there is a move whose outcome the directory has yet to record.
func (m *Move) Undecided() bool { return m.Number != 0 && m.Stage < Cancelled }

const kindFence = 0x86

// FenceStatement returns what a node signs once its log durably says that it will never
// vote in a condemned group again. The first members' keys identify the cluster.
func FenceStatement(group, successor uint64, origin Origin) []byte {
	return statement(kindFence, origin.Members.Digest(), binary.BigEndian.AppendUint64([]byte(GroupRow(group)), successor))
}

// Refound replaces a condemned group by its successor, which starts from a recovered state.
type Refound struct {
	Group, Successor uint64
	Nodes            []int
	Base             message.Checkpoint
	Ranges           Ranges // that the base serves
	Restored, Empty  Ranges // those of them that come from a backup, and from nowhere
	Opened           bool   // the group was the target of an undecided move, and had opened
	Lossy            bool   // acknowledged writes may be missing
	Fences           []Signature
	Destroyed        []int // nodes that will never vote in the old group again
}

func (*Refound) Tag() uint8 { return 22 }

func (x *Refound) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Group, &x.Successor)
	codec.List(c, &x.Nodes, quorum.MaxN, codec.Number)
	codeBase(&x.Base, c)
	x.Ranges.Code(c)
	x.Restored.Code(c)
	x.Empty.Code(c)
	c.Bools(&x.Opened, &x.Lossy)
	codec.List(c, &x.Fences, 2*quorum.MaxN, (*Signature).Code)
	codec.List(c, &x.Destroyed, maxNodesAtOnce, codec.Number)
}

func (x *Refound) String() string {
	text := fmt.Sprintf("Replace group %d by group %d on nodes %v, with %s and the state root %x.", x.Group, x.Successor, x.Nodes, x.Ranges.describe(), x.Base.Root[:])
	if len(x.Destroyed) > 0 {
		text += fmt.Sprintf("\nDeclare that the keys which nodes %v had in the old group are destroyed.", x.Destroyed)
	}
	if x.Opened {
		text += "\nComplete the move to the old group."
	}
	if len(x.Restored) > 0 {
		text += fmt.Sprintf("\nTake %s from a backup.", x.Restored.describe())
	}
	if len(x.Empty) > 0 {
		text += fmt.Sprintf("\nStart %s EMPTY: all keyspaces there are lost.", x.Empty.describe())
	}
	if x.Lossy {
		text += "\nAccept that acknowledged writes may be LOST."
	}
	return text
}

// CheckFenced refuses while the old group could still form a quorum, in its recorded or
// its next configuration. Up to f of those that count may lie and go on voting.
func (x *Refound) CheckFenced(g *Group, v auth.Verifier) error {
	signed := FenceStatement(g.ID, g.Successor, g.Origin)
	for _, seats := range []Seats{g.Seats, g.Orders.Step.Next} {
		var open []int
		for seat, id := range seats.Nodes {
			key := seats.Members.Nodes[seat].Key
			if !slices.Contains(x.Destroyed, id) && !slices.ContainsFunc(x.Fences, func(s Signature) bool { return s.Key == key && v.Verify(key, signed, s.Bytes) }) {
				open = append(open, id)
			}
		}
		if n := seats.Size(); n > 0 && len(open)+n.F() >= n.Quorum() {
			return fmt.Errorf("group %d could still form a quorum; name at least %d more of nodes %v with --from or, if their keys are gone for good, with --destroyed",
				g.ID, len(open)+n.F()-n.Quorum()+1, open)
		}
	}
	return nil
}

// Gone reports whether the command declares a node's present key destroyed. A node that
// has got another key since it sat in the old group is not gone.
func (x *Refound) Gone(old *Group, n *Node) bool {
	if n == nil || !slices.Contains(x.Destroyed, n.ID) {
		return false
	}
	for _, seats := range []Seats{old.Seats, old.Orders.Step.Next} {
		if slices.Contains(seats.Nodes, n.ID) {
			return seats.Of(n.Key) >= 0
		}
	}
	return true
}

// CheckSeats refuses new members that can never vote. node returns nil for an unknown ID.
func (x *Refound) CheckSeats(old *Group, node func(id int) *Node) error {
	for _, id := range x.Nodes {
		if x.Gone(old, node(id)) {
			return fmt.Errorf("node %d is declared destroyed and cannot be a member of the new group; choose another with --members, or give it a new key with `tagma node replace` first", id)
		}
	}
	return nil
}

// evictGone spares the planner the wait for the probes and for evict-after, during which
// it would give the destroyed nodes more seats. Before protocol.DestroyedKeys, one that answers
// after all becomes active again.
func (x *Refound) evictGone(d *Directory, old *Group) {
	for _, id := range x.Destroyed {
		if n := d.Node(id); x.Gone(old, n) && n.State != Removed {
			d.shutOut(n)
			if protocol.Has(d.Protocol(), protocol.DestroyedKeys) {
				d.retireNodeKey(n)
			}
			d.updateNode(n)
		}
	}
}

func (x *Refound) run(d *Directory) error {
	old := d.Group(x.Group)
	if !old.Condemned() || old.Successor != x.Successor {
		return fmt.Errorf("group %d is not condemned; see `tagma group ls`", x.Group)
	}
	if err := cmp.Or(x.CheckFenced(old, d.verifier), d.checkMembers(&Group{ID: old.Successor}, x.Nodes)); err != nil {
		return err
	}
	if protocol.Has(d.Protocol(), protocol.OnlineRecovery) {
		if err := x.CheckSeats(old, d.Node); err != nil {
			return err
		}
		x.evictGone(d, old)
	}
	return x.found(d, old)
}

// found puts the successor in the place of a group that is fenced.
func (x *Refound) found(d *Directory, old *Group) error {
	g, first := &Group{ID: old.Successor, Ranges: old.Ranges}, &placement.Configuration{}
	for _, id := range x.Nodes {
		first.Nodes = append(first.Nodes, d.Node(id).Node)
	}
	g.Origin, g.Seats = Origin{Members: first, Base: x.Base}, Seats{first, x.Nodes}
	if x.Lossy {
		g.LostFrom = old.ID
	} else if d.sourceAwaitsLoss(old) {
		g.LostFrom = old.LostFrom
	}
	d.putGroup(g)
	if err := x.settleMove(d, old.Orders.Move, g); err != nil {
		return err
	}
	if x.Base.Seq == 0 || !slices.Equal(x.Ranges, g.Ranges) {
		return fmt.Errorf("the recovered state does not serve exactly what group %d owns; run `tagma recover group` again", old.ID)
	}
	d.changed[GroupRow(old.ID)] = nil
	d.involve(old.ID, old.Involved(), nil)
	d.endRecovery(old.ID)
	d.repeatOutcome(g)
	return nil
}

// sourceAwaitsLoss reports whether a group is the target of a cancelled move whose source has yet to be rebuilt.
// That source learns from the target's LostFrom that its copies may be outdated, so another successor must keep it.
func (d *Directory) sourceAwaitsLoss(target *Group) bool {
	m := target.Orders.Move
	if !protocol.Has(d.Protocol(), protocol.Rollbacks) || m.Number == 0 || m.Target != target.ID || m.Stage != Cancelled {
		return false
	}
	return d.Group(m.Source).Condemned()
}

// settleMove hands a listed move to the successor with its outcome decided, so that only
// the cleanup is left. A surviving partner decides by itself, except a sealed source:
// it cannot know whether the lost target has opened.
func (x *Refound) settleMove(d *Directory, m Move, g *Group) error {
	if m.Number == 0 {
		return nil
	}
	partner := d.Group(m.Source + m.Target - x.Group)
	sealed := partner.Status.Move == m.Number && partner.Status.Phase == Sealed
	switch {
	case !m.Undecided():
	case m.Source == x.Group || !sealed && !partner.Condemned():
		return fmt.Errorf("group %d has not settled its move with group %d yet; try again, or recover group %[1]d first if it is lost too", partner.ID, x.Group)
	case x.Opened:
		m.Stage, partner.Ranges, g.Ranges = Moved, partner.Ranges.Without(m.Ranges), g.Ranges.Union(m.Ranges)
	default:
		m.Stage = Cancelled
		m.SourceLost = m.SourceLost || (x.Lossy && protocol.Has(d.Protocol(), protocol.Rollbacks))
	}
	if m.Source == x.Group {
		m.Source = g.ID
	} else {
		m.Target = g.ID
	}
	d.putMove(m, g, partner)
	return nil
}

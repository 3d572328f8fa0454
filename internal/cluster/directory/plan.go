package directory

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// MaxActions bounds a Plan.
const MaxActions = 256

// Plan is what the planner wants next. Members of group 0 compute it outside the
// order, so each action is checked again when it is applied.
type Plan []Action

// Action is one change of a Plan.
type Action interface {
	codec.Tagged
	apply(*Directory) error
}

var actions = codec.NewVariants(
	newAction[CreateGroup], newAction[SetMembers], newAction[StartMove], newAction[CancelMove], newAction[RetireGroup], newAction[MergeGroup],
	newAction[LateLearner], newAction[Balance], newAction[StartSplit], newAction[CancelSplit], newAction[SetShortages],
)

func newAction[T any, P interface {
	*T
	Action
}]() Action {
	return P(new(T))
}

// Code implements codec.Value.
func (p *Plan) Code(c *codec.Coder) {
	codec.List(c, p, MaxActions, func(a *Action, c *codec.Coder) { codec.Union(c, a, actions) })
}

// Apply carries out the actions that are still valid, and returns why it skipped others.
func (d *Directory) Apply(p Plan) (skipped error) {
	d.editHead(func(h *Head) { h.Plans++ })
	for _, a := range p {
		skipped = errors.Join(skipped, a.apply(d))
	}
	return skipped
}

// voidPlans skips the number of the next plan, because its cause may be gone. No vote that was
// computed from an earlier directory counts then, however late it is cast or ordered.
func (d *Directory) voidPlans() {
	if protocol.Has(d.Protocol(), protocol.FreshVotes) {
		d.editHead(func(h *Head) { h.Plans++ })
	}
}

// outdatesPlans reports whether a command can remove the cause of a plan. The others may come in
// a steady stream without holding up a repair.
func outdatesPlans(c Command) bool {
	switch c := c.(type) {
	case *PutClient, *PutClients, *RevokeClient, *ChangeOperators, *RunTask:
		return false
	case *Configure:
		return c.Name != maxTxnOps && c.Name != maxRequestBytes
	}
	return true
}

func (d *Directory) existingGroup(id uint64) (*Group, error) {
	if g := d.Group(id); g.Condemned() {
		return nil, fmt.Errorf("group %d is condemned; replace it with `tagma recover group`", id)
	} else if g != nil {
		return g, nil
	}
	return nil, fmt.Errorf("there is no group %d; see `tagma group ls`", id)
}

// checkMembers refuses a list of nodes that a group must not be given.
func (d *Directory) checkMembers(g *Group, ids []int) error {
	if len(ids) != d.Head().GroupSize && len(ids) != len(g.Seats.Nodes) || len(ids) == 0 {
		return fmt.Errorf("group %d cannot have %d members", g.ID, len(ids))
	}
	for at, id := range ids {
		n := d.Node(id)
		if n == nil || slices.Index(ids, id) != at ||
			!slices.Contains(g.Seats.Nodes, id) && (n.State != Active || len(n.Groups) >= MaxSeats && !slices.Contains(n.Groups, g.ID) || g.ID == 0 && !n.Eligible) {
			return fmt.Errorf("node %d cannot join group %d", id, g.ID)
		}
		if !slices.Contains(g.Seats.Nodes, id) && d.Convicted(id) {
			return errConvicted(id, fmt.Sprintf("cannot join group %d", g.ID))
		}
		if !slices.Contains(g.Involved(), id) && !d.Supports(n) {
			return fmt.Errorf("node %d cannot join group %d until it runs a build that supports %s", id, g.ID, d.Upgrade().Subject())
		}
	}
	return nil
}

// CreateGroup starts an empty group. The first node is its first primary.
type CreateGroup struct{ Nodes []int }

func (*CreateGroup) Tag() uint8            { return 1 }
func (a *CreateGroup) Code(c *codec.Coder) { codec.List(c, &a.Nodes, quorum.MaxN, codec.Number) }

func (a *CreateGroup) apply(d *Directory) error {
	g, first := &Group{ID: d.Head().NextGroup}, &placement.Configuration{}
	if err := d.checkMembers(g, a.Nodes); err != nil {
		return err
	}
	for _, id := range a.Nodes {
		first.Nodes = append(first.Nodes, d.Node(id).Node)
	}
	g.Origin, g.Seats = Origin{Members: first}, Seats{first, a.Nodes}
	if version := d.Protocol(); protocol.Has(version, protocol.OriginVersions) {
		g.Origin.Protocol = version
	}
	d.editHead(func(h *Head) { h.NextGroup++ })
	d.putGroup(g)
	return nil
}

// SetMembers names the nodes that a group should end up on, one seat at a time.
type SetMembers struct {
	Group uint64
	Nodes []int
}

func (*SetMembers) Tag() uint8 { return 2 }

func (a *SetMembers) Code(c *codec.Coder) {
	codec.Numbers(c, &a.Group)
	codec.List(c, &a.Nodes, quorum.MaxN, codec.Number)
}

func (a *SetMembers) apply(d *Directory) error {
	g, err := d.existingGroup(a.Group)
	if err == nil {
		err = d.checkMembers(g, a.Nodes)
	}
	if err == nil {
		g.Want = a.Nodes
		d.steer(g)
	}
	return err
}

// StartMove moves ranges between two groups that are not Busy.
type StartMove struct {
	Source, Target uint64
	Ranges         Ranges
}

func (*StartMove) Tag() uint8 { return 3 }

func (a *StartMove) Code(c *codec.Coder) {
	codec.Numbers(c, &a.Source, &a.Target)
	a.Ranges.Code(c)
}

func (a *StartMove) check(d *Directory) error {
	source, errSource := d.existingGroup(a.Source)
	target, errTarget := d.existingGroup(a.Target)
	switch {
	case errSource != nil || errTarget != nil:
		return cmp.Or(errSource, errTarget)
	case a.Source == a.Target:
		return fmt.Errorf("group %d already owns it", a.Target)
	case target.Merging:
		return fmt.Errorf("group %d is being merged into other groups; choose another from `tagma group ls`", a.Target)
	case source.Busy() || target.Busy():
		return fmt.Errorf("group %d or %d is busy with another change; try again when `tagma group ls` shows none", a.Source, a.Target)
	case d.now < d.Head().HoldUntil:
		return errors.New("a backup is holding off moves; try again when it has finished")
	case d.Restore().HoldsChanges():
		return errors.New("a restore is holding off moves; try again when it has finished")
	case len(a.Ranges) == 0 || len(a.Ranges) > MaxMoveRanges || len(a.Ranges.Without(source.Ranges)) > 0:
		return fmt.Errorf("a move takes 1 to %d ranges that group %d owns", MaxMoveRanges, a.Source)
	case !a.keepsRangesBounded(source, target):
		return fmt.Errorf("a group can own at most %d separate ranges", MaxRanges)
	}
	return nil
}

func (a *StartMove) keepsRangesBounded(source, target *Group) bool {
	return len(source.Ranges.Without(a.Ranges)) <= MaxRanges && len(target.Ranges.Union(a.Ranges)) <= MaxRanges
}

func (a *StartMove) apply(d *Directory) error {
	if err := a.check(d); err != nil {
		return err
	}
	source, target := d.Group(a.Source), d.Group(a.Target)
	d.dropWaitingMoves(func(x MoveKeyspace) bool { return x.Target == a.Target && a.Ranges.Has(Position(x.Keyspace)) })
	d.editHead(func(h *Head) { h.Moves++ })
	d.putMove(Move{Number: d.Head().Moves, Source: a.Source, Target: a.Target, Ranges: a.Ranges, Started: d.now}, source, target)
	return nil
}

// CancelMove asks the source of a move to cancel it.
type CancelMove struct{ Group, Number uint64 }

func (*CancelMove) Tag() uint8            { return 4 }
func (a *CancelMove) Code(c *codec.Coder) { codec.Numbers(c, &a.Group, &a.Number) }

func (a *CancelMove) apply(d *Directory) error {
	g, err := d.existingGroup(a.Group)
	if err != nil {
		return err
	}
	m := g.Orders.Move
	if m.Number == 0 || m.Number != a.Number || m.Stage != Copying {
		return fmt.Errorf("move %d is not copying", a.Number)
	}
	d.askToCancel(m)
	return nil
}

func (d *Directory) askToCancel(m Move) {
	m.Stage = Cancelling
	d.putMove(m, d.Group(m.Source), d.Group(m.Target))
}

// RetireGroup removes a group that owns nothing. Its ID is never used again.
type RetireGroup struct{ Group uint64 }

func (*RetireGroup) Tag() uint8            { return 5 }
func (a *RetireGroup) Code(c *codec.Coder) { codec.Numbers(c, &a.Group) }

func (a *RetireGroup) apply(d *Directory) error {
	g := d.Group(a.Group)
	if g == nil {
		return fmt.Errorf("there is no group %d", a.Group)
	}
	if g.ID == 0 || len(g.Ranges) > 0 || g.Orders.Move.Number != 0 {
		return fmt.Errorf("group %d is still in use", g.ID)
	}
	d.changed[GroupRow(g.ID)] = nil
	d.involve(g.ID, g.Involved(), nil)
	d.forget(GroupMoves, g.ID)
	d.forget(GroupStep, g.ID)
	return nil
}

// MergeGroup marks a group as Merging, so that later plans keep to the choice.
type MergeGroup struct{ Group uint64 }

func (*MergeGroup) Tag() uint8            { return 6 }
func (a *MergeGroup) Code(c *codec.Coder) { codec.Numbers(c, &a.Group) }

func (a *MergeGroup) apply(d *Directory) error {
	g, err := d.existingGroup(a.Group)
	if err != nil {
		return err
	}
	if g.ID == 0 {
		return errors.New("group 0 keeps the directory and cannot be merged")
	}
	g.Merging = true
	d.putGroup(g)
	return nil
}

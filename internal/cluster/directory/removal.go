package directory

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// RemoveLiarsName names a setting of protocol 6. It is on in a cluster that is founded with that version, unless its genesis says otherwise.
const RemoveLiarsName = "remove-liars"

// removalsRow holds the Removals, from protocol 6 on.
const removalsRow = "X"

// Removals is the row that paces the taking of convicted nodes' seats.
type Removals struct {
	Enabled     bool   // the setting
	Convictions uint64 // recorded so far
	Started     uint64 // statements that have started a removal, or have come too late for that
	Current     uint64 // the conviction whose seats the planner takes, or 0
	Nodes       int    // with a standing conviction whose removal has started
	Spare       codec.Spare
}

// Code implements codec.Value.
func (r *Removals) Code(c *codec.Coder) {
	c.Bools(&r.Enabled)
	codec.Numbers(c, &r.Convictions, &r.Started, &r.Current)
	codec.Numbers(c, &r.Nodes)
	r.Spare.Code(c)
}

// Removals returns the row, or zero.
func (d *Directory) Removals() Removals {
	return *cmp.Or(decodeRow[Removals](d.peek(removalsRow)), &Removals{})
}

// Setting returns the setting in text form.
func (r Removals) Setting() Setting {
	s := Setting{RemoveLiarsName, "off", "whether a node that is convicted of lying loses its replicas automatically"}
	if r.Enabled {
		s.Value = "on"
	}
	return s
}

// ParseRemoveLiars reads the value of the setting.
func ParseRemoveLiars(value string) (enabled bool, _ error) {
	if value != "on" && value != "off" {
		return false, fmt.Errorf("%s must be on or off, not %+q", RemoveLiarsName, value)
	}
	return value == "on", nil
}

// EnableRemovals changes the setting. Changes of members that are under way finish.
func (d *Directory) EnableRemovals(enabled bool) {
	r := d.Removals()
	r.Enabled = enabled
	d.put(removalsRow, &r)
}

func (d *Directory) configureRemovals(value string) error {
	enabled, err := ParseRemoveLiars(value)
	if err == nil {
		d.EnableRemovals(enabled)
	}
	return err
}

// foundRemovals gives a new cluster the setting.
func (d *Directory) foundRemovals(enabled bool) {
	if protocol.Has(d.Protocol(), protocol.Convictions) {
		d.EnableRemovals(enabled)
	}
}

func removalStarted(standing []*Conviction) bool {
	return slices.ContainsFunc(standing, func(x *Conviction) bool { return x.RemovalSince != 0 })
}

// RemovalState says what has become of the seats that a conviction takes. The planner works it out.
type RemovalState uint8

// States of a removal.
const (
	RemovalDone     RemovalState = iota // the node has none of them, or the conviction has ended
	RemovalRunning                      // other nodes are taking them
	RemovalDisabled                     // the setting is off
	RemovalAtLimit                      // Snapshot.RemovalLimit nodes wait for the operators already
	RemovalNoSpare                      // no node can take any of them, or their groups have no quorum
	RemovalQueued                       // another removal is running
	RemovalDue                          // it starts at once
)

func (r RemovalState) String() string {
	return [...]string{"done", "running", "disabled", "at limit", "no spare", "queued", "due"}[r]
}

// RemovalLimit returns how many nodes may lose seats before the operators have to act: a quarter, and at least one.
func (s *Snapshot) RemovalLimit() int {
	listed := 0
	for _, n := range s.Nodes {
		if n.State != Removed {
			listed++
		}
	}
	return max(1, listed/4)
}

// ForfeitedSeats returns the groups in which a conviction takes a seat that the node still has, ascending.
func (s *Snapshot) ForfeitedSeats(x *Conviction) (groups []*Group) {
	if !x.Stands() {
		return nil
	}
	for _, id := range s.Nodes[x.Node].Groups {
		if g := s.Groups[id]; x.Takes(id) && slices.Contains(g.Seats.Nodes, x.Node) {
			groups = append(groups, g)
		}
	}
	return groups
}

// RemovalIf returns where the removal for a conviction stands, given which removals can make progress.
// One that cannot does not hold up the next. canProgress must accept nil.
func (s *Snapshot) RemovalIf(x *Conviction, canProgress func(*Conviction) bool) RemovalState {
	switch r := s.Removals; {
	case len(s.ForfeitedSeats(x)) == 0:
		return RemovalDone
	case !r.Enabled:
		return RemovalDisabled
	case !removalStarted(s.StandingConvictions(x.Node)) && r.Nodes >= s.RemovalLimit():
		return RemovalAtLimit
	case !canProgress(x):
		return RemovalNoSpare
	case r.Current == x.ID:
		return RemovalRunning
	case canProgress(s.Conviction(r.Current)):
		return RemovalQueued
	}
	return RemovalDue
}

// Removal is the estimate of v0.6, which programs can reach through exported types. It ignores disks,
// so the product asks planner.Removals instead.
func (s *Snapshot) Removal(x *Conviction) RemovalState {
	return s.RemovalIf(x, func(x *Conviction) bool {
		return slices.ContainsFunc(s.ForfeitedSeats(x), func(g *Group) bool {
			up := slices.DeleteFunc(slices.Clone(g.Seats.Nodes), func(id int) bool { return s.Nodes[id].DownSince != 0 })
			return g.Replaces(x.Node) || !g.Condemned() && len(up) >= g.Seats.Size().Quorum() && slices.ContainsFunc(s.Nodes, func(n *Node) bool {
				return n.State == Active && n.DownSince == 0 && (n.Eligible || g.ID != 0) &&
					!slices.Contains(g.Seats.Nodes, n.ID) && !s.Convicted(n.ID) && s.Supports(n)
			})
		})
	})
}

// Replaces reports whether the group is on its way to members among which a node is not.
func (g *Group) Replaces(node int) bool {
	return !g.Condemned() && g.Want != nil && !slices.Contains(g.Want, node)
}

// Expelled reports whether the running removal takes a node's seat in a group.
func (s *Snapshot) Expelled(node int, group uint64) bool {
	x := s.Conviction(s.Removals.Current)
	return s.Removals.Enabled && x != nil && x.Node == node && x.Takes(group)
}

// StartRemoval makes a conviction the current one. A correct member of group 0 has found it due since the last
// start, so the limit holds. But the operators may have acted since, or a stalled removal may have gone on.
func (d *Directory) StartRemoval(id uint64) {
	r, x := d.Removals(), d.Conviction(id)
	r.Started++ // in any case, so that the votes are used up
	d.voidPlans()
	if d.put(removalsRow, &r); !r.Enabled || !x.Stands() || d.replacing(d.Conviction(r.Current)) {
		return
	}
	if !removalStarted(d.StandingConvictions(x.Node)) {
		r.Nodes++
	}
	r.Current, x.RemovalSince = id, cmp.Or(x.RemovalSince, d.now)
	d.put(removalsRow, &r)
	d.put(convictionRow(id), x)
	if x.TakesAllSeats() {
		d.Note(EventConviction, "Other nodes started to take over the replicas of convicted node %d.", x.Node)
	} else {
		d.Note(EventConviction, "Another node started to take over the replica of convicted node %d in group %d.", x.Node, x.Group)
	}
	d.unsettle()
}

// replacing reports whether a seat that a conviction takes is changing hands. x may be nil.
func (d *Directory) replacing(x *Conviction) bool {
	return x != nil && slices.ContainsFunc(d.Node(x.Node).Groups, func(id uint64) bool {
		g := d.Group(id)
		return x.Takes(id) && slices.Contains(g.Seats.Nodes, x.Node) && g.Replaces(x.Node)
	})
}

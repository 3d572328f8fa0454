package directory

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

const (
	waitingRow = "w" // from protocol 8 on

	// MaxShortages bounds Waits.Shortages.
	MaxShortages = 64
	// maxWaitingMoves bounds Waits.Moves.
	maxWaitingMoves = 256
)

// Waits is the row of the changes that wait for disk space. Only the planner knows how large groups
// are, so it starts the operators' moves, and records here what it lacks for them and for its own changes.
type Waits struct {
	Moves     []MoveKeyspace // oldest first, at most one for each keyspace
	Shortages []Shortage     // ascending by node
}

// Code implements codec.Value.
func (w *Waits) Code(c *codec.Coder) {
	codec.List(c, &w.Moves, maxWaitingMoves, (*MoveKeyspace).Code)
	codec.List(c, &w.Shortages, MaxShortages, (*Shortage).Code)
}

// Shortage says that a copy waits because of one node's disk.
type Shortage struct {
	Node  int
	Bytes int64 // by which the disk is too small, for all the copies that wait for it
}

// Code implements codec.Value.
func (x *Shortage) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Node)
	codec.Numbers(c, &x.Bytes)
	c.Require(x.Node >= 0 && x.Bytes > 0)
}

func decodeWaiting(raw []byte) Waits { return *cmp.Or(decodeRow[Waits](raw), &Waits{}) }

// editWaiting changes the row, which exists only while something waits.
func (d *Directory) editWaiting(edit func(*Waits)) {
	if !protocol.Has(d.Protocol(), protocol.SizedCopies) {
		return
	}
	w := decodeWaiting(d.peek(waitingRow))
	old := codec.Encode(&w)
	edit(&w)
	switch {
	case bytes.Equal(old, codec.Encode(&w)):
	case len(w.Moves)+len(w.Shortages) == 0:
		d.changed[waitingRow] = nil
	default:
		d.put(waitingRow, &w)
	}
}

// MoveWaits reports whether a keyspace waits to be moved.
func (w *Waits) MoveWaits(keyspace []byte) bool {
	return slices.ContainsFunc(w.Moves, func(x MoveKeyspace) bool { return bytes.Equal(x.Keyspace, keyspace) })
}

// Start returns the action that carries out the command, if the keyspace is in a given group.
func (x *MoveKeyspace) Start(source uint64) *StartMove {
	at := Position(x.Keyspace)
	return &StartMove{Source: source, Target: x.Target, Ranges: Ranges{{at, at + 1}}}
}

// Obsolete reports whether a waiting move can no longer start, or need not. target may be nil.
func (x *MoveKeyspace) Obsolete(source, target *Group) bool {
	return x.whyObsolete(source, target) != ""
}

// whyObsolete returns a clause for the history, or nothing if the move can still start.
func (x *MoveKeyspace) whyObsolete(source, target *Group) string {
	switch {
	case target == nil:
		return "that group no longer exists"
	case target.ID == source.ID:
		return "the keyspace is already there"
	case target.Merging:
		return "that group is being merged into others"
	case target.Condemned():
		return "that group is condemned"
	case !x.Start(source.ID).keepsRangesBounded(source, target):
		return "a group would own too many ranges"
	}
	return ""
}

// moveKeyspace starts a move, or leaves that to the planner if the data may not fit. A move to the
// keyspace's own group withdraws the one that waits.
func (d *Directory) moveKeyspace(x *MoveKeyspace) error {
	start, w := x.Start(d.owner(x.Keyspace).ID), decodeWaiting(d.peek(waitingRow))
	if start.Source == start.Target && w.MoveWaits(x.Keyspace) {
		d.dropWaitingMoves(func(old MoveKeyspace) bool { return bytes.Equal(old.Keyspace, x.Keyspace) })
		return nil
	}
	if err := start.check(d); err != nil {
		return err
	}
	if len(w.Moves) == maxWaitingMoves && !w.MoveWaits(x.Keyspace) {
		return fmt.Errorf("%d moves already wait for disk space; see `tagma status`", maxWaitingMoves)
	}
	d.dropWaitingMoves(func(old MoveKeyspace) bool { return bytes.Equal(old.Keyspace, x.Keyspace) })
	if !d.measuresRoom(d.Group(x.Target)) {
		return start.apply(d)
	}
	d.editWaiting(func(w *Waits) { w.Moves = append(w.Moves, *x) })
	return nil
}

// measuresRoom reports whether the planner can tell what fits into a group.
func (d *Directory) measuresRoom(g *Group) bool {
	return protocol.Has(d.Protocol(), protocol.SizedCopies) && d.peek(balanceRow) != nil &&
		slices.ContainsFunc(g.Involved(), func(id int) bool { return d.Capacity(id).Disk.Bytes != 0 })
}

func (d *Directory) dropWaitingMoves(drop func(MoveKeyspace) bool) {
	d.editWaiting(func(w *Waits) { w.Moves = slices.DeleteFunc(w.Moves, drop) })
}

// SetShortages records what the planner lacks, and drops the waiting moves that are obsolete.
type SetShortages struct{ Shortages []Shortage }

// Tag implements Action.
func (*SetShortages) Tag() uint8 { return 11 }

// Code implements codec.Value.
func (a *SetShortages) Code(c *codec.Coder) {
	codec.List(c, &a.Shortages, MaxShortages, (*Shortage).Code)
}

func (a *SetShortages) apply(d *Directory) error {
	if !protocol.Has(d.Protocol(), protocol.SizedCopies) {
		return errors.New("a record of missing disk space needs protocol version 8")
	}
	d.editWaiting(func(w *Waits) { w.Shortages = a.Shortages })
	d.dropWaitingMoves(func(x MoveKeyspace) bool {
		why := x.whyObsolete(d.owner(x.Keyspace), d.Group(x.Target))
		if why != "" {
			d.Note(EventMove, "The waiting move of keyspace %+q to group %d is dropped, because %s.", x.Keyspace, x.Target, why)
		}
		return why != ""
	})
	return nil
}

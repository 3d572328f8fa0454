package directory

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func codeKeyspace(name *[]byte, c *codec.Coder) {
	c.Bytes(name, message.MaxKeyspace)
	c.Require(len(*name) > 0 && !bytes.Equal(*name, pbft.ClusterKeyspace))
}

// MoveKeyspace moves one keyspace to a group.
type MoveKeyspace struct {
	Keyspace []byte
	Target   uint64
}

func (*MoveKeyspace) Tag() uint8 { return 5 }

func (x *MoveKeyspace) Code(c *codec.Coder) {
	codeKeyspace(&x.Keyspace, c)
	codec.Numbers(c, &x.Target)
}

func (x *MoveKeyspace) String() string {
	return fmt.Sprintf("Move keyspace %q to group %d.", x.Keyspace, x.Target)
}

func (x *MoveKeyspace) run(d *Directory) error { return d.moveKeyspace(x) }

// abortPause is how long the planner leaves the groups of a move alone after operators
// have cancelled it, in milliseconds.
const abortPause = 600_000

// AbortMove cancels a move that is not sealed. It repeats the move for the signers.
type AbortMove struct {
	Number, Source, Target uint64
	Ranges                 Ranges
}

// Tag implements Command.
func (*AbortMove) Tag() uint8 { return 40 }

// Code implements codec.Value.
func (x *AbortMove) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Number, &x.Source, &x.Target)
	x.Ranges.Code(c)
}

func (x *AbortMove) String() string {
	return fmt.Sprintf("Cancel move %d, of %s from group %d to group %d. Rebalancing leaves both groups alone for %d minutes.",
		x.Number, x.Ranges.describe(), x.Source, x.Target, abortPause/60_000)
}

func (x *AbortMove) run(d *Directory) error {
	source := cmp.Or(d.Group(x.Source), &Group{})
	switch m := source.Orders.Move; {
	case m.Number == 0 || m.Number != x.Number || m.Source != x.Source || m.Target != x.Target || !slices.Equal(m.Ranges, x.Ranges):
		return fmt.Errorf("move %d is not under way; see `tagma group ls`", x.Number)
	case m.Stage == Moved:
		return fmt.Errorf("move %d is complete; move keyspaces back with `tagma keyspace move`", x.Number)
	case m.Undecided() && source.Status.Move == m.Number && source.Status.Phase == Sealed:
		return fmt.Errorf("move %d is sealed and can only finish; if group %d is lost for good, use `tagma recover group`", x.Number, m.Target)
	case m.Stage == Copying:
		d.askToCancel(m)
	}
	for _, id := range []uint64{x.Source, x.Target} {
		d.editRetry(GroupMoves, id, func(r *Retry) { r.After = max(r.After, d.now+abortPause) })
	}
	return nil
}

// RunTask has the owner of a keyspace carry out a Task.
type RunTask struct {
	Kind     TaskKind
	Keyspace []byte
}

func (*RunTask) Tag() uint8 { return 6 }

func (x *RunTask) Code(c *codec.Coder) {
	codec.Enum(c, &x.Kind, taskKindEnd)
	codeKeyspace(&x.Keyspace, c)
}

func (x *RunTask) String() string {
	if x.Kind == DeleteKeyspace {
		return fmt.Sprintf("Delete keyspace %q with all its keys, history, leases and users. This cannot be undone.", x.Keyspace)
	}
	return fmt.Sprintf("Turn off the access rules of keyspace %q. Every client key that may use the keyspace then has access to all of it.", x.Keyspace)
}

func (x *RunTask) run(d *Directory) error {
	if x.Kind == DeleteKeyspace {
		if err := d.keepPermanent(RestoreGrant{Target: string(x.Keyspace)}); err != nil {
			return err
		}
	}
	g := d.owner(x.Keyspace)
	if protocol.Has(d.Protocol(), protocol.TaskQueue) {
		return d.queueTask(*x, g)
	}
	if g.Busy() {
		return fmt.Errorf("group %d is busy with another change; try again when `tagma group ls` shows none", g.ID)
	}
	g.Orders.Task = Task{g.Orders.Task.Number + 1, x.Kind, x.Keyspace}
	d.putGroup(g)
	return nil
}

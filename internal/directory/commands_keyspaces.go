package directory

import (
	"bytes"
	"fmt"

	"github.com/tagma-db/tagma/internal/codec"
	"github.com/tagma-db/tagma/pbft"
)

func codeKeyspace(name *[]byte, c *codec.Coder) {
	c.Bytes(name, pbft.MaxKeyspace)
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

func (x *MoveKeyspace) run(d *Directory) error {
	at := Position(x.Keyspace)
	return (&StartMove{Source: d.owner(x.Keyspace).ID, Target: x.Target, Ranges: Ranges{{at, at + 1}}}).apply(d)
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
	g := d.owner(x.Keyspace)
	if g.Busy() {
		return fmt.Errorf("group %d is busy with another change; try again when `tagma group ls` shows none", g.ID)
	}
	g.Orders.Task = Task{g.Orders.Task.Number + 1, x.Kind, x.Keyspace}
	d.putGroup(g)
	return nil
}

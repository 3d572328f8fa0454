package directory

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	tasksRow = "t" // from protocol 3 on
	maxTasks = 4096
)

// taskQueue is the row of the tasks that were accepted and wait for their group.
type taskQueue struct {
	tasks []RunTask // oldest first, at most maxTasks
	spare codec.Spare
}

func (q *taskQueue) Code(c *codec.Coder) {
	codec.List(c, &q.tasks, maxTasks, func(x *RunTask, c *codec.Coder) {
		codec.Enum(c, &x.Kind, ^TaskKind(0))
		c.Bytes(&x.Keyspace, message.MaxKeyspace)
	})
	q.spare.Code(c)
}

// Queued reports whether a task waits for the owner of a keyspace to take it.
func (s *Snapshot) Queued(keyspace []byte) bool {
	return s.tasks != nil && slices.ContainsFunc(s.tasks.tasks, func(x RunTask) bool { return bytes.Equal(x.Keyspace, keyspace) })
}

func (d *Directory) taskQueue() (q taskQueue) {
	if raw := d.peek(tasksRow); raw != nil {
		codec.MustDecode(raw, &q)
	}
	return q
}

// queueTask accepts a task whatever its group is doing. A move of that very keyspace is
// cancelled, and so is a split, because it might take hours, or wait for the space that a deletion frees.
func (d *Directory) queueTask(x RunTask, owner *Group) error {
	task := Task{Kind: x.Kind, Keyspace: x.Keyspace}
	if _, split := task.Split(); split || d.isRestore(task) {
		return fmt.Errorf("the name %s is reserved; such a keyspace can only be deleted", codec.QuotePortable(string(x.Keyspace)))
	}
	q := d.taskQueue()
	if !slices.ContainsFunc(q.tasks, func(y RunTask) bool { return y.Kind == x.Kind && bytes.Equal(y.Keyspace, x.Keyspace) }) {
		if len(q.tasks) == maxTasks {
			return fmt.Errorf("%d changes to keyspaces wait for groups that do not work; see `tagma status`", maxTasks)
		}
		q.tasks = append(q.tasks, x)
		d.put(tasksRow, &q)
	}
	if m := owner.Orders.Move; m.Stage == Copying && m.Ranges.Has(Position(x.Keyspace)) {
		d.askToCancel(m)
	}
	d.cancelSplit(d.Group(owner.ID), &x)
	d.startTask(owner.ID)
	return nil
}

func (d *Directory) isRestore(t Task) bool {
	_, ok := t.Restore()
	return ok && protocol.Has(d.Protocol(), protocol.StagedRestores)
}

// startTask gives a group the oldest queued task that it can carry out now.
func (d *Directory) startTask(id uint64) {
	q := d.taskQueue()
	if len(q.tasks) == 0 {
		return
	}
	g := d.Group(id)
	if d.Restore().reserves(g) {
		return
	}
	at := slices.IndexFunc(q.tasks, func(x RunTask) bool {
		position := Position(x.Keyspace)
		return g.Ranges.Has(position) && (!g.Orders.Move.Undecided() || !g.Orders.Move.Ranges.Has(position))
	})
	if at < 0 || g.Condemned() || g.Status.Number == 0 || g.Orders.Task.Number > g.Status.Task {
		return
	}
	g.Orders.Task = Task{g.Orders.Task.Number + 1, q.tasks[at].Kind, q.tasks[at].Keyspace}
	q.tasks = slices.Delete(q.tasks, at, at+1)
	d.putGroup(g)
	d.put(tasksRow, &q)
}

// requeueTask keeps the unfinished task of a condemned group for its successor. The planner
// orders a split again if it is still needed, and repeatOutcome ends a restore.
func (d *Directory) requeueTask(g *Group) error {
	if r := d.Restore(); r.reserves(g) {
		d.cancelRestore(r, fmt.Sprintf("group %d was condemned", g.ID))
	}
	if _, split := g.Splitting(); split || d.isRestore(g.Orders.Task) {
		return nil
	}
	if task := g.Orders.Task; task.Number > g.Status.Task && protocol.Has(d.Protocol(), protocol.TaskQueue) {
		return d.queueTask(RunTask{task.Kind, task.Keyspace}, g)
	}
	return nil
}

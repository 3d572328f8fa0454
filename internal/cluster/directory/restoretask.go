package directory

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// RestoreTask is a Task in which a group does its part of one phase of a StagedRestore. It
// travels as a Split does.
type RestoreTask struct {
	ID        wire.Digest
	Phase     RestorePhase   // RestoreChecking, RestoreClosing, RestoreSwitching or RestoreCancelled
	Keyspaces int            // RestoreChecking: how many of the plan the group owns
	Premise   RestorePremise // of a second RestoreClosing, which checks it while the target stays closed
}

const restoreMark = "\x00restore\x00"

// Code implements codec.Value.
func (x *RestoreTask) Code(c *codec.Coder) {
	codec.Hash(&x.ID, c)
	codec.Enum(c, &x.Phase, restorePhaseEnd)
	codec.Numbers(c, &x.Keyspaces)
	codec.Enum(c, &x.Premise, restorePremiseEnd)
}

// Task returns the task with a number that stands for x.
func (x RestoreTask) Task(number uint64) Task {
	return Task{number, ResetAccess, codec.Append([]byte(restoreMark), &x)}
}

// Restore returns the RestoreTask that a task stands for, if any. Protocol 3 has none.
func (t *Task) Restore() (_ RestoreTask, ok bool) {
	raw, marked := bytes.CutPrefix(t.Keyspace, []byte(restoreMark))
	if !marked || t.Kind != ResetAccess {
		return RestoreTask{}, false
	}
	var x RestoreTask // decoding puts it on the heap, and every step of every replica asks
	if codec.Decode(raw, &x) != nil {
		return RestoreTask{}, false
	}
	return x, true
}

// ordered reports whether a group's last task belongs to the restore.
func (r *StagedRestore) ordered(g *Group) bool {
	x, ok := g.Orders.Task.Restore()
	return ok && x.ID == r.ID
}

// reserves reports whether a group may get no other task, because it awaits the decision. r may be nil.
func (r *StagedRestore) reserves(g *Group) bool { return r.Undecided() && r.ordered(g) }

func (d *Directory) orderRestore(g *Group, x RestoreTask) {
	g.Orders.Task = x.Task(g.Orders.Task.Number + 1)
	d.putGroup(g)
}

// orderChecks chooses the groups that take part from now on.
func (d *Directory) orderChecks(r *StagedRestore) {
	for g := range d.liveGroups {
		x := RestoreTask{ID: r.ID, Phase: RestoreChecking}
		for _, key := range r.Keyspaces {
			if g.Ranges.Has(key.Position()) {
				x.Keyspaces++
			}
		}
		if r.involves(g.Ranges) {
			d.orderRestore(g, x)
		}
	}
}

// orderPhase tells those groups of the restore's new phase.
func (d *Directory) orderPhase(r *StagedRestore) {
	for g := range d.liveGroups {
		if r.ordered(g) && !g.Condemned() {
			d.orderRestore(g, RestoreTask{ID: r.ID, Phase: r.Phase})
		}
	}
}

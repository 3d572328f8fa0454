package directory

import (
	"encoding/binary"
	"fmt"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Pauses and deadlines, in milliseconds. They double with each failure in a row.
const (
	firstMovePause = 5_000
	maxMovePause   = 3_600_000
	minLearnerTime = 30_000
	maxDoublings   = 10

	// learnerRate, in bytes a millisecond, is half of what one busy replica serves at least, because trees are copied too.
	learnerRate = 1600
)

// retryPrefix begins the keys of Retry rows, which exist from protocol 3 on.
const retryPrefix = 'r'

// Attempt is what a Retry is about.
type Attempt uint8

// Attempts, with the meaning of their ID.
const (
	GroupMoves Attempt = iota // a group, as the source or the target of moves
	GroupStep                 // a group that waits for a learner
	NodeLearns                // a node, as a learner
)

// Retry is the row that paces a change which may fail. A success deletes it.
type Retry struct {
	Failures uint64 // in a row
	Since    int64  // GroupStep: when the learner's time began
	Late     bool   // GroupStep: the learner of the pending step has missed a deadline
	After    int64  // otherwise: when the planner may try again
	Spare    codec.Spare
}

// Code implements codec.Value.
func (r *Retry) Code(c *codec.Coder) {
	codec.Numbers(c, &r.Failures)
	codec.Numbers(c, &r.Since, &r.After)
	c.Bools(&r.Late)
	r.Spare.Code(c)
}

func (r Retry) doubled(first int64) int64 { return first << min(r.Failures, maxDoublings) }

// learnerTime is how long a learner may take. Nobody can verify its progress, so the
// time doubles until it is enough for a correct one.
func (r Retry) learnerTime(p *Policy) int64 {
	return r.doubled(max(p.Settings.EvictAfter, minLearnerTime) * p.slowdown())
}

func retryRow(a Attempt, id uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte{retryPrefix, byte(a)}, id))
}

// Retry returns a row, or zero.
func (s *Snapshot) Retry(a Attempt, id uint64) Retry {
	if len(s.retries) == 0 {
		return Retry{}
	}
	return s.retries[retryRow(a, id)]
}

// editRetry changes a row, unless the protocol has none. The zero value deletes it.
func (d *Directory) editRetry(a Attempt, id uint64, edit func(*Retry)) {
	if !protocol.Has(d.Protocol(), protocol.StepRetries) {
		return
	}
	var r Retry
	if raw := d.peek(retryRow(a, id)); raw != nil {
		codec.MustDecode(raw, &r)
	}
	old := r
	if edit(&r); r == old {
		return
	}
	if d.changed[retryRow(a, id)] = nil; r != (Retry{}) {
		d.put(retryRow(a, id), &r)
	}
}

func (d *Directory) forget(a Attempt, id uint64) {
	d.editRetry(a, id, func(r *Retry) { *r = Retry{} })
}

// moveFailed pauses the planner's moves of both groups. The target waits twice as long,
// so that the source tries another one in between.
func (d *Directory) moveFailed(m Move) {
	for i, id := range []uint64{m.Source, m.Target} {
		d.editRetry(GroupMoves, id, func(r *Retry) {
			r.After = max(r.After, d.now+min(r.doubled(firstMovePause), maxMovePause/2)<<i)
			r.Failures++
		})
	}
}

// Learner returns the node that must copy the group's state before the pending step.
func (g *Group) Learner() (id int, ok bool) {
	if step := &g.Orders.Step; step.Pending() && !step.Urgent && !step.Drop {
		if joiners := without(step.Next.Nodes, g.Seats.Nodes); len(joiners) > 0 {
			return joiners[0], true
		}
	}
	return 0, false
}

// LearnerDeadline returns when a group's learner is overdue, or 0 if it has no deadline.
// The time grows with the size that the group has reported, on which the learner has no influence.
// A step from before protocol 3 is overdue at once, and LateLearner then starts its time.
func (s *Snapshot) LearnerDeadline(g *Group) int64 {
	if _, waiting := g.Learner(); !waiting || !protocol.Has(s.Protocol(), protocol.StepRetries) {
		return 0
	}
	r := s.Retry(GroupStep, g.ID)
	allowed := r.learnerTime(s.Policy)
	if report := s.Loads[g.ID]; report != nil {
		allowed = max(allowed, r.doubled(max(report.Total.Bytes/learnerRate, s.Policy.CopyTime(report.Total.Bytes))))
	}
	return min(r.Since, 1)*allowed + max(r.Since, 1)
}

// LateLearner records that the learner of a step has missed its deadline. The planner
// then looks for another, and avoids that node for as long as it was waited for.
type LateLearner struct{ Group, Step uint64 }

// Tag implements Action.
func (*LateLearner) Tag() uint8 { return 7 }

// Code implements codec.Value.
func (a *LateLearner) Code(c *codec.Coder) { codec.Numbers(c, &a.Group, &a.Step) }

func (a *LateLearner) apply(d *Directory) error {
	g, err := d.existingGroup(a.Group)
	if err != nil {
		return err
	}
	learner, waiting := g.Learner()
	if !waiting || g.Orders.Step.Number != a.Step {
		return fmt.Errorf("step %d of group %d no longer waits for a learner", a.Step, a.Group)
	}
	d.editRetry(GroupStep, g.ID, func(step *Retry) {
		if step.Since != 0 {
			step.Failures, step.Late = step.Failures+1, true
			d.editRetry(NodeLearns, uint64(learner), func(node *Retry) {
				node.After = d.now + node.learnerTime(d.Policy())
				node.Failures++
			})
		}
		step.Since = d.now
	})
	return nil
}

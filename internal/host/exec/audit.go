package exec

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/trail"
)

// beginTrail returns the collector of a slot's events. It is nil without an audit log, and in a
// tentative execution.
func (x *Executor) beginTrail(o *pbft.Ordered) *trail.Slot {
	if x.Audit == nil || x.tentative != nil {
		return nil
	}
	s, ops := &trail.Slot{Group: x.epoch.Config.Group, Seq: x.state.Seq, Time: x.state.Time}, 0
	for _, q := range o.Requests {
		s.RequestBytes += len(q.Frame().Raw())
		ops += q.Count
	}
	s.Events = make([]trail.Event, 0, ops)
	return s
}

// endTrail reports the slot, unless its results come from rows that could not be read.
func (x *Executor) endTrail(s *trail.Slot) {
	if s == nil || x.state.Err() != nil {
		return
	}
	if !x.state.Next.IsZero() {
		s.Add(trail.Event{Kind: trail.EpochEnd, Number: x.epoch.Config.Epoch})
	}
	x.Audit.Executed(s)
}

// auditOp notes an operation that has an outcome. The client sends any other one again.
func (t *tracked) auditOp(q *message.Request, op, result []byte, status message.ReplyStatus) {
	if t.trail == nil {
		return
	}
	e := trail.Event{Client: q.Client, Keyspace: q.Keyspace, Op: op, Result: result}
	switch status {
	case message.Done:
	case message.Denied:
		e.Refusal = trail.Denied
	case message.OverQuota:
		e.Refusal = trail.OverQuota
	case message.TooLarge:
		e.Refusal = trail.TooLarge
	default:
		return
	}
	t.trail.Add(e)
}

// auditDenial notes the operations of a request that was ordered although its key lacks the right.
func (x *Executor) auditDenial(t *tracked, q *message.Request) {
	if t.trail != nil && (!x.allowed(q) || x.authority().fence(q) == control.Denied) {
		q.Each(func(op []byte) { t.auditOp(q, op, nil, message.Denied) })
	}
}

// Observe tells the audit log, if there is one, of an event outside the order.
func (x *Executor) Observe(e trail.Event) {
	if x.Audit != nil {
		x.Audit.Observed(x.epoch.Config.Group, e)
	}
}

// ObserveRefusal is Observe for a request that this replica keeps from being ordered.
func (x *Executor) ObserveRefusal(r *Reply) {
	if x.Audit == nil || r.Reason != control.Denied && r.Status != message.NoSpace {
		return
	}
	q, why := r.Request, trail.Denied
	if r.Status == message.NoSpace {
		why = trail.DiskFull
	}
	q.Each(func(op []byte) { x.Observe(trail.Event{Refusal: why, Client: q.Client, Keyspace: q.Keyspace, Op: op}) })
}

// LeaseExpired is called by package kv.
func (s *scoped) LeaseExpired(id int64) {
	s.t.trail.Add(trail.Event{Kind: trail.LeaseExpiry, Keyspace: s.t.running, Number: uint64(id)})
}

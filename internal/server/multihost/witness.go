package multihost

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// shortValue is the longest value that every member sends with its statement.
const shortValue = 2 << 10

// witness submits what this member has verified and its group has yet to act on.
func (n *Node) witness(r *Replica, s *group.State) {
	e, turn := r.Host.Plane().Env(), r.Host.Plane().Turn()
	var short, long []control.Statement
	for _, st := range n.knowledge(r, s, e) {
		standing := s.Standing(e, &st)
		own := st
		if len(st.Value) > shortValue {
			own.Value = nil
		}
		switch {
		case !standing.Open:
		case !standing.Agreed && n.holdsBack(r, s, &st, turn):
		case standing.Agreed && len(st.Value) > shortValue:
			if r.speaker.stepsIn(&n.env, &st, turn, len(st.Value)) && r.speaker.valueDue(&n.clock, r.Host, &st) {
				long = append(long, st)
			}
		case !slices.Contains(standing.Authors, n.key) && r.speaker.statementDue(&n.clock, r.Host, &own):
			if st.Topic == control.TopicRollback { // a group whose states differ admits nothing else
				n.out.submit(&r.speaker, &e.Epoch, own)
			} else {
				short = append(short, own)
			}
		}
	}
	long = append(long, r.pages.deliverablePages(s, e)...)
	for batch := range slices.Chunk(short, control.MaxStatements) {
		n.out.submit(&r.speaker, &e.Epoch, batch...)
	}
	for _, st := range long {
		n.out.submit(&r.speaker, &e.Epoch, st)
	}
}

// knowledge returns the statements that this member could truthfully make.
func (n *Node) knowledge(r *Replica, s *group.State, e *group.Env) (all []control.Statement) {
	if g := n.dir.Group(r.Group); r.Group == 0 {
		all = slices.Concat(n.statuses(), n.prober.opinions(), n.upgrader.upgradeFacts(), n.disks.diskFacts(), n.registrar.reports(e), n.quotaVerdict(s, e), n.plan(s, e),
			n.examiner.proofs(s, e), n.examiner.rotations(s, e))
	} else if g != nil {
		if p := n.dir.Policy; p.Number > s.Policy.Number {
			all = append(all, policyStatement(s.Policy, p))
		}
		// A group that still ran an older version could refuse the last page of a sealed move.
		// In a recovered cluster, the number of a source's policy does not show its version either.
		if p := n.dir.Policy; g.Orders.Number > s.Orders.Number && e.Protocol >= p.Protocol && e.MachineVersion >= p.MachineVersion() {
			all = append(all, control.NewStatement(control.TopicOrders, 0, g.Orders.Number, codec.Encode(&g.Orders)))
		}
	}
	if step := s.Step(); step != nil && s.Learner(n.key) {
		ready := control.NewStatement(control.TopicReady, 0, step.Number, nil)
		if step.Urgent || s.LearnerAmong(r.Config, s.Standing(e, &ready).Authors) && r.Host.Lag() < r.Config.Params.Interval {
			all = append(all, ready) // an urgent step only lacks a slot that may end the epoch
		}
		n.clock.reached(n.clock.now + second) // statements on readiness expire
	}
	if m := s.Orders.Move; m.Number != 0 && m.Source == r.Group && n.dir.Group(m.Target) != nil {
		all = append(all, control.NewStatement(control.TopicAck, 0, control.PageNumber(m.Number, n.claims.pages(n.dir.Group(m.Target), m.Number)), nil))
	}
	if r.demands {
		all = append(all, group.CheckpointDemand())
	}
	if r.rollsBack {
		all = append(all, s.RollbackStatement())
	}
	all = append(all, n.trafficStatement(r, s, e)...)
	return append(append(all, s.ClockStatement()), r.pages.knownPages(s)...)
}

// statuses returns what other groups have reported and the directory lacks.
func (n *Node) statuses() (all []control.Statement) {
	for _, id := range slices.Sorted(maps.Keys(n.claims)) {
		if g := n.dir.Group(id); g != nil {
			if status := n.claims.status(g); status.Number > g.Status.Number {
				all = append(all, control.NewStatement(control.TopicStatus, id, status.Number, codec.Encode(&status)))
			}
		}
	}
	return all
}

// planning is the last run of the planner.
type planning struct {
	version    uint64 // of the directory
	recordings uint64 // of reports
	running    bool
	again      message.Ticks
	result     []control.Statement
}

// plan returns the plan and the next removal for the newest directory and reports, and has them computed if need be.
func (n *Node) plan(s *group.State, e *group.Env) []control.Statement {
	p, snapshot, wall := &n.planning, n.dir.Snapshot, n.clock.wall
	if snapshot.Version == 0 {
		return nil
	}
	if !p.running && (p.version != snapshot.Version || p.recordings != s.Recordings() || n.clock.reached(p.again)) {
		snapshot, recordings := n.registrar.withLoads(snapshot, s, e), s.Recordings()
		var plan directory.Plan
		var settled bool
		var removal *directory.Conviction
		work := func() {
			plan, settled = n.o.Plan(snapshot, wall)
			removals := planner.RemovalsOf(snapshot, wall)
			if removal = removals.Next(); removal == nil && settled {
				settled = !removals.Pending() // the end of a pause changes no row
			}
		}
		done := func() {
			if *p = (planning{version: snapshot.Version, recordings: recordings, again: n.clock.now + 2*second}); settled {
				p.again = never
			}
			if len(plan) > 0 {
				p.result = append(p.result, control.NewStatement(control.TopicPlan, 0, snapshot.Head.Plans+1, codec.Encode(&plan)))
			}
			if removal != nil {
				p.result = append(p.result, control.NewStatement(control.TopicRemoval, 0, snapshot.Removals.Started+1, binary.BigEndian.AppendUint64(nil, removal.ID)))
			}
			n.clock.soon()
		}
		if p.running = true; n.o.Background != nil {
			n.o.Background(work, done)
		} else {
			work()
			done()
		}
	}
	return p.result
}

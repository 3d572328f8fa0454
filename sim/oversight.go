package sim

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/holdings"
	"github.com/tagma-db/tagma/sim/internal/tenure"
)

const (
	// A replica's memory is walked after so many rounds, or so many bytes from faulty replicas.
	auditRounds = 256
	auditBytes  = 64 << 10
	// aftermath is how long delayed frames and slow syncs can outlast the healing.
	aftermath = second
	// timelyLag is the longest background job of a timely replica. Checkpoints are only a few
	// slots apart here, so slower hashing stalls the group without any fault.
	timelyLag = 5 * millisecond
)

// Every excuse is a place where a bug can hide. Each therefore has a name and a reason, and Result.Marks
// counts its uses. Package tenure has the excuses that follow from the protocol; these follow from the run.
const (
	// A correct primary may lose its view while something other than a lie delays the group (see untimely).

	// excuseFaults: the run is still injecting crashes, partitions and delays.
	excuseFaults tenure.Excuse = "injected faults"
	// excuseAftermath: delayed frames, slow syncs, damaged stores and wrong clocks outlast the healing.
	excuseAftermath tenure.Excuse = "aftermath of faults"
	// excuseOutage: a planned outage or a rolling restart also strikes a calm or healed run.
	excuseOutage tenure.Excuse = "planned outage"
	// excuseScarcity: limited bandwidth, CPU time or disk throughput can delay any message.
	excuseScarcity tenure.Excuse = "scarce resources"
	// excuseRenewal: a member that rotates its key is replaced in a new epoch, and is absent meanwhile.
	excuseRenewal tenure.Excuse = "key rotation"
	// excuseSlowJobs: background jobs that take longer than timelyLag stall the group at each checkpoint.
	excuseSlowJobs tenure.Excuse = "slow background jobs"

	// excuseUntilTick: a replica refers to requests that have left its pool until its next tick,
	// so an excess of memory counts only if it outlasts that.
	excuseUntilTick tenure.Excuse = "excess memory until the next tick"
)

// oversight checks that faulty parties cost correct replicas neither memory [I7] nor their view [I9].
type oversight struct {
	w       *World
	auditor *holdings.Auditor
	watches map[uint64]*tenure.Watch // by epoch
	calmAt  micros                   // when a planned outage has no more effect
	excused map[string]int           // uses, by excuse
}

func newOversight(w *World) oversight {
	return oversight{w: w, auditor: holdings.New(), watches: map[uint64]*tenure.Watch{}, excused: map[string]int{}}
}

// excuse counts one use of an excuse.
func (o *oversight) excuse(name tenure.Excuse) {
	o.excused[string(name)]++
	o.w.logf("excused: %s", name)
}

// excuseMarks returns one mark for each excuse that the run has used, with the number of its uses.
func (o *oversight) excuseMarks() (marks []string) {
	for _, name := range slices.Sorted(maps.Keys(o.excused)) {
		marks = append(marks, fmt.Sprintf("excused %d times: %s", o.excused[name], name))
	}
	return marks
}

// afterRound audits a node if that is due.
func (o *oversight) afterRound(n *node) {
	switch {
	case n.excessAt != 0:
		if n.ticks() > n.excessAt {
			o.audit(n)
		}
	case n.rounds%auditRounds == auditRounds-1 || n.suspect > auditBytes:
		if o.measure(n) != "" {
			n.excessAt = n.ticks()
			o.excuse(excuseUntilTick)
		}
	}
}

// audit ends the run if a node holds too much now.
func (o *oversight) audit(n *node) {
	if excess := o.measure(n); excess != "" {
		o.w.violate(n, "I7", excess)
	}
}

func (o *oversight) measure(n *node) (excess string) {
	n.suspect, n.excessAt = 0, 0
	if !n.correct() || n.host == nil {
		return ""
	}
	return o.auditor.Check(n.host, o.w.config(n.epoch))
}

// untimely returns no excuse if only faulty replicas and clients can delay the group. The general
// excuses come first, so that a special one is counted only where the run needs it.
func (o *oversight) untimely() tenure.Excuse {
	w := o.w
	switch {
	case !w.plan.calm && w.phase == chaos:
		return excuseFaults
	case !w.plan.calm && w.now <= w.timelyAt:
		return excuseAftermath
	case w.now < o.calmAt:
		return excuseOutage
	case w.scarcity != nil:
		return excuseScarcity
	case w.renewal != nil:
		return excuseRenewal
	case micros(w.plan.lag) > timelyLag:
		return excuseSlowJobs
	}
	return ""
}

// disturb excuses the view changes of a planned outage, which can also strike a calm or healed run.
func (o *oversight) disturb(span micros) {
	o.calmAt = o.w.now + span + aftermath
	for _, n := range o.w.nodes {
		if watch := o.watch(n); watch != nil {
			watch.Disturb()
		}
	}
}

// watch returns that of a node's epoch, or nil before the node has entered one.
func (o *oversight) watch(n *node) *tenure.Watch {
	if cfg := o.w.config(n.epoch); cfg != nil && o.watches[n.epoch] == nil {
		o.watches[n.epoch] = tenure.New(cfg, func(id int) bool { return o.w.nodes[id].correct() })
	}
	return o.watches[n.epoch]
}

// sent sees a frame that a correct replica sends in its own name.
func (o *oversight) sent(n *node, f *wire.Frame) {
	if watch := o.watch(n); watch != nil {
		was := watch.Settled()
		watch.Sent(f, o.untimely() == "")
		if !was && watch.Settled() && o.w.result.Byzantine > 0 {
			o.w.mark("settled view beside a liar")
		}
	}
}

func (o *oversight) event(n *node, e pbft.Event) {
	o.auditor.Event(e)
	n.extendWrongClocks(e)
	watch := o.watch(n)
	if watch == nil || !n.correct() {
		return
	}
	if e.Kind == pbft.EventCommitted {
		watch.Committed(e.Seq)
	}
	violation, excuse := watch.Event(message.Ticks(o.w.now/tick), n.id, e)
	switch {
	case excuse == tenure.Unsettled:
		o.excuse(cmp.Or(o.untimely(), excuse)) // the cause, if it still lasts
	case excuse != "":
		o.excuse(excuse)
	case violation == "":
	default:
		o.w.violate(n, "I9", violation)
	}
}

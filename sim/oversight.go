package sim

import (
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/sim/internal/holdings"
	"github.com/tagma-db/tagma/sim/internal/tenure"
	"github.com/tagma-db/tagma/wire"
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

// oversight checks that faulty parties cost correct replicas neither memory [I7] nor their view [I9].
type oversight struct {
	w       *World
	auditor *holdings.Auditor
	watches map[uint64]*tenure.Watch // by epoch
	calmAt  micros                   // when a planned outage has no more effect
}

func newOversight(w *World) oversight {
	return oversight{w: w, auditor: holdings.New(), watches: map[uint64]*tenure.Watch{}}
}

// afterRound audits a node if that is due. A replica refers to requests that have left its pool
// until its next tick, so an excess counts only if it outlasts that.
func (o *oversight) afterRound(n *node) {
	switch {
	case n.excessAt != 0:
		if n.ticks() > n.excessAt {
			o.audit(n)
		}
	case n.rounds%auditRounds == auditRounds-1 || n.suspect > auditBytes:
		if o.measure(n) != "" {
			n.excessAt = n.ticks()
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

// timely reports whether only faulty replicas and clients can delay the group.
func (o *oversight) timely() bool {
	w := o.w
	if w.now < o.calmAt || w.scarcity != nil || w.renewal != nil || micros(w.plan.lag) > timelyLag {
		return false
	}
	if w.hostile != nil && !protocol.Has(w.plan.protocol, protocol.FlowControl) {
		return false // earlier versions do not protect a primary from clients
	}
	return w.plan.calm || w.phase > chaos && w.now > w.timelyAt
}

// saturated reports whether the clients' queue alone can make a primary look slow, in the versions
// that do not protect it from clients. Such a queue excuses the latency monitor, but no timeout.
func (o *oversight) saturated() bool {
	p := &o.w.plan
	return !protocol.Has(p.protocol, protocol.FlowControl) && p.clients*p.depth > 2*int(p.params.Window)*p.params.BatchCount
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
		watch.Sent(f, o.timely())
		if !was && watch.Settled() && o.w.result.Byzantine > 0 {
			o.w.mark("settled view beside a liar")
		}
	}
}

func (o *oversight) event(n *node, e pbft.Event) {
	o.auditor.Event(e)
	n.extendWrongClocks(e)
	if watch := o.watch(n); watch != nil && n.correct() {
		if e.Kind == pbft.EventCommitted {
			watch.Committed(e.Seq)
		}
		if text := watch.Event(pbft.Ticks(o.w.now/tick), n.id, e); text != "" && (e.Reason != pbft.ReasonSlow || !o.saturated()) {
			o.w.violate(n, "I9", text)
		}
	}
}

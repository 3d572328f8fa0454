package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/tenure"
)

// aftermath is how long a fault can keep timers running after its end.
const aftermath = second

// tenures checks that no liar deposes a correct primary while its group's links are timely [I9].
// It goes by the faults that have really hit the members, so it also judges the gaps between them.
type tenures map[groupEpoch]*tenureWatch

type groupEpoch struct{ group, epoch uint64 }

type tenureWatch struct {
	*tenure.Watch
	members []*node // by seat
	asked   millis  // when timely was last called
}

// trouble notes a fault of a node's process, links, disk or clock.
func (n *node) trouble() { n.calmFrom = max(n.calmFrom, max(n.w.now, n.resumesAt)+aftermath) }

// miss notes that a frame is lost or late. A client is a nil node, and a liar's frame excuses nothing.
func (n *node) miss(from *node) {
	if n != nil && !from.lies() {
		n.trouble()
	}
}

func (t tenures) of(w *world, cfg *message.Config) *tenureWatch {
	id := groupEpoch{cfg.Group, cfg.Epoch}
	if t[id] == nil {
		x := &tenureWatch{asked: w.now}
		for _, key := range cfg.Members {
			x.members = append(x.members, w.net.node(key))
		}
		x.Watch = tenure.New(cfg, func(seat int) bool { return !x.members[seat].lies() })
		t[id] = x
	}
	return t[id]
}

// timely reports whether no fault has hit a correct member since the last call. A group may
// need the votes of members that have only lapsed, because it can have more than f of those.
func (x *tenureWatch) timely(w *world) bool {
	since := x.asked
	x.asked = w.now
	return w.scarcity.mbit == 0 && w.scarcity.cpuWait == 0 && !slices.ContainsFunc(x.members, func(n *node) bool {
		return n == nil || (n.liar == nil || n.liar.behaviour == lapse) && (n.calmFrom > since || n.core == nil || n.full)
	})
}

// voted is told of each vote of a correct node.
func (t tenures) voted(w *world, cfg *message.Config, f *wire.Frame) {
	x := t.of(w, cfg)
	x.Sent(f, x.timely(w))
	if x.Settled() && slices.ContainsFunc(x.members, func(n *node) bool { return n.improviser != nil }) {
		w.Coverage["timely votes beside an unscripted liar"]++
	}
}

// lacksFirstState reports whether a new member still has to fetch the state with which its epoch begins.
func (n *node) lacksFirstState(r *replica) bool {
	own := n.core.Replica(r.id)
	return own != nil && own.Host.Report().Executed < r.cfg.Base.Seq
}

// event is told of each event of a replica.
func (t tenures) event(r *replica, e pbft.Event) {
	if r.n.liar == nil && r.cfg != nil && e.Kind == pbft.EventCommitted {
		t.of(r.n.w, r.cfg).Committed(e.Seq)
	}
	if r.n.liar != nil || r.cfg == nil || e.Kind != pbft.EventLeft && e.Kind != pbft.EventEntered || e.Reason == message.ReasonReplaced {
		return
	}
	w := r.n.w
	x := t.of(w, r.cfg)
	if e.Kind == pbft.EventEntered && x.members[r.cfg.Primary(e.View)] == r.n && r.n.lacksFirstState(r) {
		r.n.trouble() // it leads because the epoch's first primary is convicted, and cannot execute yet
	}
	retired := w.truth.dir != nil && r.id < w.truth.dir.Head.NextGroup && w.truth.dir.Group(r.id) == nil // the members that know have stopped
	if !x.timely(w) || retired {
		x.Disturb()
	}
	text, _ := x.Event(message.Ticks(w.now/tick), slices.Index(x.members, r.n), e)
	w.require(text == "", "I9: in group %d, %s", r.id, text)
}

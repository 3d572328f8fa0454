package tenure

import (
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Excuse names the reason why something is no violation. The empty one excuses nothing.
type Excuse string

// The excuses for which a correct primary may lose its view.
const (
	// Unsettled applies while a correct replica may still lag, abstain or run a timer from before the last disturbance.
	Unsettled Excuse = "unsettled view"
	// yielded applies because a primary cannot tell a liar from a correct replica that has left alone.
	// It yields to either, at the earliest when its view is twice ViewMax old.
	yielded Excuse = "primary yields to a lone replica"
	// earlyVerdict applies because a backup measures latency for at least ViewTimeout, so an earlier
	// verdict is about the unsettled view.
	earlyVerdict Excuse = "latency from before the view settled"
	// cleanStop applies because a primary that shuts down hands its view over.
	cleanStop Excuse = "clean stop"
	// zoneChange applies because a primary outside the preferred zone hands its view over.
	zoneChange Excuse = "handover to another zone"
)

// Watch follows the views of one group in one epoch.
type Watch struct {
	cfg     *message.Config
	correct func(id int) bool

	view    message.View               // the highest that a correct replica has asked for or entered
	since   message.Ticks              // when the first did
	top     message.Seq                // the highest slot that its primary has proposed
	voters  map[message.Seq]quorum.Set // of the slots proposed since the last disturbance, until the view settles
	open    []message.Seq              // ascending: the slots proposed in this view that no correct replica has committed
	done    map[message.Seq]bool       // the slots that one has committed, in any view
	settled bool

	unsettledAt message.Ticks // of the last event before the view settled
}

// New makes a Watch.
func New(cfg *message.Config, correct func(id int) bool) *Watch {
	return &Watch{cfg: cfg, correct: correct, voters: map[message.Seq]quorum.Set{}, done: map[message.Seq]bool{}}
}

// Settled reports whether leaving the present view would be a violation.
func (w *Watch) Settled() bool { return w.settled }

// Disturb says that something other than a lie may end the view.
func (w *Watch) Disturb() {
	w.settled = false
	clear(w.voters)
}

// Sent must be told each frame that a correct replica sends in its own name. timely says
// that links, disks and clocks have been well for long enough to leave no timer running.
func (w *Watch) Sent(f *wire.Frame, timely bool) {
	if !timely {
		defer w.Disturb()
	}
	kind := message.Kind(f.Kind)
	if kind != message.KindPrePrepare && (kind != message.KindPrepare || len(w.voters) == 0) {
		return
	}
	m, err := message.Decode(w.cfg, f)
	if err != nil {
		return
	}
	v, _ := m.Vote()
	voters, counts := w.voters[v.Seq]
	if v.View == w.view && kind == message.KindPrePrepare && v.Seq > w.top {
		w.top, counts = v.Seq, true
		if !w.done[v.Seq] { // a primary also repeats what its NewView has proposed again
			w.open = append(w.open, v.Seq)
		}
	}
	if v.View != w.view || !counts || w.settled {
		return
	}
	voters.Add(m.Author())
	w.voters[v.Seq] = voters
	// A replica that has crashed abstains up to some slot. Its vote for a later one does not help those.
	stuck := func(seq message.Seq) bool { return seq < v.Seq && !w.hasAllVotes(seq) }
	if w.hasAllVotes(v.Seq) && !slices.ContainsFunc(w.open, stuck) {
		w.settled = true
		clear(w.voters)
	}
}

func (w *Watch) hasAllVotes(seq message.Seq) bool {
	for id := range w.cfg.Members {
		if w.correct(id) && !w.voters[seq].Has(id) {
			return false
		}
	}
	return true
}

// Committed must be told the slots that correct replicas commit.
func (w *Watch) Committed(seq message.Seq) {
	w.done[seq] = true
	w.open = slices.DeleteFunc(w.open, func(open message.Seq) bool { return open == seq })
}

// Event must be told the events of correct replicas. If a correct primary loses its view,
// Event returns either a description of the violation or the excuse.
func (w *Watch) Event(now message.Ticks, id int, e pbft.Event) (violation string, excuse Excuse) {
	if !w.settled {
		w.unsettledAt = now
	}
	if e.Kind != pbft.EventLeft && e.Kind != pbft.EventEntered || e.View <= w.view {
		return "", ""
	}
	if w.correct(w.cfg.Primary(w.view)) {
		excuse = w.excuse(now, e.Reason)
		if excuse == "" {
			violation = fmt.Sprintf("a correct primary lost view %d on timely links: replica %d left it (%s)", w.view, id, e.Reason)
		}
	}
	w.view, w.since, w.top, w.open = e.View, now, 0, nil
	w.Disturb()
	return violation, excuse
}

// excuse returns why the present view may end for this reason, if it may.
func (w *Watch) excuse(now message.Ticks, why message.Reason) Excuse {
	switch {
	case !w.settled:
		return Unsettled
	case why == message.ReasonAlone && now-w.since >= 2*w.cfg.Params.ViewMax*99/100: // the margin is for the drift of clocks
		return yielded
	case why == message.ReasonSlow && now-w.unsettledAt < w.cfg.Params.ViewTimeout:
		return earlyVerdict
	case why == message.ReasonStop:
		return cleanStop
	case why == message.ReasonZone:
		return zoneChange
	}
	return ""
}

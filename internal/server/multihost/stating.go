package multihost

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/pbft"
)

// nudgePause is the least time before a request that only advances agreed time.
const nudgePause = second / 4

// stating decides when a member submits the notices that it has confirmed. Normally only the
// primary and the next f members do.
type stating struct {
	ready    []readyLink // oldest first; each has evidence in incoming
	decisive bool        // one of them is a vote or a decision
	rate     batchRate
	eager    pbft.Ticks // until then it does not stand by
	nudge    timer      // agreed time has to pass a deadline

	speaker   speaker
	carrier   *pbft.Request // the Notify that is pending, of which there is one at a time
	submitted pbft.Ticks
}

type readyLink struct {
	twophase.Link
	since pbft.Ticks
}

// review queues a link to be stated, if it is confirmed.
func (ex *noticeExchange) review(l twophase.Link, now pbft.Ticks) {
	e, x := ex.incoming.find(l), &ex.stating
	if e == nil || !e.confirmed {
		return
	}
	if !e.queued {
		e.queued, x.ready = true, append(x.ready, readyLink{l, now})
	}
	x.decisive = x.decisive || e.kind != twophase.Finished
}

// standsBy reports whether a member leaves notices to others for now.
func (ex *noticeExchange) standsBy() bool {
	return ex.clock.now >= ex.stating.eager && ex.Host.Plane().Turn() >= ex.Config.Size().Weak()
}

// carrying reports whether the member's last Notify has yet to execute.
func (ex *noticeExchange) carrying() bool {
	return ex.stating.carrier != nil && (ex.linger.holds(ex.key) || ex.Host.Plane().Holds(ex.stating.carrier))
}

// timeCarrier measures how long the member's last Notify takes, from the end of its linger.
func (ex *noticeExchange) timeCarrier() {
	switch x := &ex.stating; {
	case x.carrier == nil:
	case ex.linger.holds(ex.key):
		x.submitted = ex.clock.now
	case !ex.carrying():
		x.carrier = nil
		ex.pace.observe(ex.clock.now - x.submitted)
	}
}

// statingDue returns when a member should submit its next Notify. The execution of the last one needs no timer.
func (ex *noticeExchange) statingDue() pbft.Ticks {
	x := &ex.stating
	at := never
	switch {
	case len(x.ready) == 0:
	case ex.standsBy():
		at = x.ready[0].since + ex.pace.standbyDelay()
	case x.decisive && len(x.ready) >= fullBatch:
		at = 0
	case x.decisive:
		at = ex.contention.allowed(x.rate, ex.clock.now)
	default:
		at = x.ready[0].since + ex.pace.finishDelay()
	}
	if at = min(at, x.nudge.at()); at != never && ex.carrying() {
		return never
	}
	return at
}

// stateNotices submits the confirmed notices that the group still wants.
func (ex *noticeExchange) stateNotices() {
	x, now, ledgers, seat := &ex.stating, ex.clock.now, ex.ledgers(), ex.seat()
	var op control.Notify
	for standby := ex.standsBy(); len(x.ready) > 0 && len(op.List) < control.MaxNotices; x.ready = x.ready[1:] {
		link := x.ready[0].Link
		if standby && now+minInterval < x.ready[0].since+ex.pace.standbyDelay() { // one look serves all that are nearly due
			break
		}
		e, l := ex.incoming.find(link), ledgers.of(link.To)
		if e == nil || !e.confirmed {
			continue
		}
		notice, standing := twophase.Notice{Link: link, Kind: e.kind}, twophase.Useless
		if l != nil {
			standing = l.Standing(notice, seat)
		}
		if e.queued = false; standing != twophase.Early { // else it is reviewed again when the keyspace prepares its part
			ex.incoming.forget(link)
		}
		if standing == twophase.Wanted {
			if op.List = append(op.List, notice); standby {
				standby, x.eager = false, now+eagerFor
			}
		}
	}
	x.decisive = x.decisive && len(x.ready) > 0
	if len(op.List) > 0 || x.nudge.at() <= now {
		epoch := ex.Host.Plane().Env().Epoch
		x.carrier, x.submitted, x.nudge = ex.out.request(&x.speaker, &epoch, &op), now, timer{}
		x.rate.spend(now, ex.pace.interval())
	}
}

package multihost

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/pbft"
)

// nudgePause is the least time before a request that only advances agreed time.
const nudgePause = second / 4

// stating decides when a member submits the notices that it has confirmed. Normally f backups do, and
// the primary adds its own request to theirs, so that a batch of notices takes one slot and f+1 signatures.
type stating struct {
	ready    []readyLink // oldest first; each has evidence in incoming
	decisive bool        // one of them is a vote or a decision
	rate     batchRate
	invited  bool       // another member has submitted a request since this one did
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
func (r *Replica) review(l twophase.Link, now pbft.Ticks) {
	e, x := r.incoming.find(l), &r.stating
	if e == nil || !e.confirmed {
		return
	}
	if !e.queued {
		e.queued, x.ready = true, append(x.ready, readyLink{l, now})
	}
	x.decisive = x.decisive || e.kind != twophase.Finished
}

// standsBy reports whether a member leaves notices to others for now.
func (n *Node) standsBy(r *Replica) bool {
	turn, faults := r.Host.Plane().Turn(), r.Config.Size().F()
	return n.clock.now >= r.stating.eager && (turn > faults || turn == 0 && faults > 0 && !r.stating.invited)
}

// statingDue returns when a member should submit its next Notify. The execution of the last one needs no timer.
func (n *Node) statingDue(r *Replica) pbft.Ticks {
	x := &r.stating
	at := never
	switch {
	case len(x.ready) == 0:
	case n.standsBy(r):
		at = x.ready[0].since + n.noticePace.standbyDelay()
	case x.invited && r.Host.Plane().Turn() == 0:
		at = 0
	case x.decisive:
		at = r.contention.allowed(x.rate, n.clock.now)
	default:
		at = x.ready[0].since + n.noticePace.finishDelay()
	}
	if at = min(at, x.nudge.at()); at != never && x.carrier != nil && r.Host.Plane().Holds(x.carrier) {
		return never
	}
	return at
}

// stateNotices submits the confirmed notices that the group still wants.
func (n *Node) stateNotices(r *Replica) {
	x, now, ledgers, seat := &r.stating, n.clock.now, r.ledgers(), n.seat(r)
	var op control.Notify
	for standby := n.standsBy(r); len(x.ready) > 0 && len(op.List) < control.MaxNotices; x.ready = x.ready[1:] {
		link := x.ready[0].Link
		if standby && now+minInterval < x.ready[0].since+n.noticePace.standbyDelay() { // one look serves all that are nearly due
			break
		}
		e, l := r.incoming.find(link), ledgers.of(link.To)
		if e == nil || !e.confirmed {
			continue
		}
		notice, standing := twophase.Notice{Link: link, Kind: e.kind}, twophase.Useless
		if l != nil {
			standing = l.Standing(notice, seat)
		}
		if e.queued = false; standing != twophase.Early { // else it is reviewed again when the keyspace prepares its part
			r.incoming.forget(link)
		}
		if standing == twophase.Wanted {
			if op.List = append(op.List, notice); standby {
				standby, x.eager = false, now+eagerFor
			}
		}
	}
	x.decisive = x.decisive && len(x.ready) > 0
	if len(op.List) > 0 || x.nudge.at() <= now {
		epoch := r.Host.Plane().Env().Epoch
		x.carrier, x.submitted, x.nudge, x.invited = n.request(&x.speaker, &epoch, &op), now, timer{}, false
		x.rate.spend(now, n.noticePace.interval())
	}
}

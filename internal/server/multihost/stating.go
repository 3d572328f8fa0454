package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// This file puts the notices of other groups into this group's order. A notice is a message of two-phase commit
// from one keyspace to another, such as a vote or a decision, and a link is one direction between two keyspaces
// of one transaction.
//
// Members receive notices at different times, so execution cannot act on them directly without the replicas
// diverging. Instead a member "states" a notice: it submits a Notify request that lists it. The notice takes
// effect once the statements of f+1 members have executed. Without this step, votes and decisions would never
// take effect across groups, and their locks would stay. But a request from every member for every notice would
// crowd out the clients, so a member does the following:
//
//  1. It queues a notice once that is confirmed, which means that f+1 members of the sending group have sent it
//     (incoming.go).
//  2. If it is the primary or one of the next f members, it submits the queue as one Notify, at a limited rate.
//     It ignores the limit if it has a full batch, or while somebody waits for a lock. It has only one Notify
//     pending at a time, the "carrier".
//  3. Any other member "stands by": it waits for 0.5 to 1.7 s, depending on the load, and then states only what
//     the group still needs. If there was any such notice, it does not stand by for the next 10 s.
//  4. After a commit, each participant tells the coordinator in a Finished notice that it holds no more locks.
//     No lock waits for that notice, so the member defers it for up to 3 s to join another Notify. A member
//     that stands by adds its delay from step 3 to that.
//
// For example, in a lightly loaded group of four (f = 1), all members confirm a vote. The primary and the next
// member state it, and it takes effect. After 0.5 s the other two find that it is no longer needed, and drop
// it. Had the second member been down, they would have stated it then.
//
// See docs/internals/protocol/transactions.md.

const (
	// nudgePause is the least time between a member's last Notify and an empty one. An empty Notify only makes an
	// idle group order a slot, so that its agreed time passes a transaction's deadline.
	nudgePause = second / 4
	// deferFor is how long a Finished notice after a commit waits to join another Notify. Together with
	// noticePace.standbyDelay it must stay below generationLength, or the notice would be forgotten first.
	deferFor = 3 * second
)

// stating decides when a member submits the notices that it has confirmed. Normally only the
// primary and the next f members do.
type stating struct {
	ready    []readyLink // oldest first; each has evidence in incoming
	deferred []readyLink // likewise; see deferFor
	rate     batchRate
	eager    message.Ticks // the member does not stand by before this tick
	nudge    timer         // when to submit a Notify even if it is empty; see nudgePause

	speaker   speaker
	carrier   *message.Request // the Notify that is pending, of which there is one at a time
	submitted message.Ticks
}

type readyLink struct {
	twophase.Link
	since message.Ticks
}

// review queues a link to be stated, if it is confirmed.
func (ex *noticeExchange) review(l twophase.Link, now message.Ticks) {
	e, x := ex.incoming.find(l), &ex.stating
	if e != nil && e.confirmed && !e.queued {
		e.queued, x.ready = true, append(x.ready, readyLink{l, now})
	}
}

// prune drops the links whose notices have expired from incoming.
func (x *stating) prune(in *incoming) {
	gone := func(l readyLink) bool { return in.find(l.Link) == nil }
	x.ready, x.deferred = slices.DeleteFunc(x.ready, gone), slices.DeleteFunc(x.deferred, gone)
}

// hasFinished reports whether the member is about to state that a notice's recipient has finished.
func (ex *noticeExchange) hasFinished(notice twophase.Notice) bool {
	e := ex.incoming.find(notice.Reverse())
	return e != nil && e.queued && e.kind == twophase.Finished
}

// standsBy reports whether a member leaves notices to others for now.
func (ex *noticeExchange) standsBy() bool {
	return ex.clock.now >= ex.stating.eager && ex.Host.Plane().Turn() >= ex.Config.Size().Weak()
}

// carrying reports whether the member's last Notify has yet to execute.
func (ex *noticeExchange) carrying() bool {
	return ex.stating.carrier != nil && (ex.linger.holds(ex.key) || ex.Host.Plane().Holds(ex.stating.carrier))
}

// timeCarrier measures how long the member's last Notify takes to execute, not counting the time for which
// linger.go held it back. The node's interval between batches follows that latency.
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

// statingDue returns when a member should submit its next Notify. While the last one is pending it returns
// never, because the node asks again after that has executed.
func (ex *noticeExchange) statingDue() message.Ticks {
	x := &ex.stating
	at := never
	switch {
	case len(x.ready) == 0:
	case ex.standsBy():
		at = x.ready[0].since + ex.pace.standbyDelay()
	case len(x.ready) >= fullBatch:
		at = 0
	default:
		at = ex.contention.allowed(x.rate, ex.clock.now)
	}
	if at = min(at, ex.deferredDue(), x.nudge.at()); at != never && ex.carrying() {
		return never
	}
	return at
}

// deferredDue returns when the oldest deferred notice gets a Notify of its own.
func (ex *noticeExchange) deferredDue() message.Ticks {
	x := &ex.stating
	if len(x.deferred) == 0 {
		return never
	} else if ex.standsBy() {
		return x.deferred[0].since + deferFor + ex.pace.standbyDelay()
	}
	return x.deferred[0].since + deferFor
}

// stateNotices submits the confirmed notices that the group still wants.
func (ex *noticeExchange) stateNotices() {
	x, now, ledgers := &ex.stating, ex.clock.now, ex.ledgers()
	var op control.Notify
	for ; len(x.ready) > 0 && len(op.List) < control.MaxNotices; x.ready = x.ready[1:] {
		if ex.standsBy() && now+minInterval < x.ready[0].since+ex.pace.standbyDelay() { // one look serves all that are nearly due
			break
		}
		if link := x.ready[0].Link; len(op.List) > 0 || !ex.deferNotice(link, ledgers.of(link.To)) {
			ex.addNotice(&op, link, ledgers.of(link.To))
		}
	}
	for ; len(x.deferred) > 0 && len(op.List) < control.MaxNotices && (len(op.List) > 0 || ex.deferredDue() <= now); x.deferred = x.deferred[1:] {
		ex.addNotice(&op, x.deferred[0].Link, ledgers.of(x.deferred[0].To))
	}
	if len(op.List) > 0 || x.nudge.at() <= now {
		epoch := ex.Host.Plane().Env().Epoch
		x.carrier, x.submitted, x.nudge = ex.out.request(&x.speaker, &epoch, &op), now, timer{}
		x.rate.spend(now, ex.pace.interval())
	}
}

// deferNotice defers the notice of a link if it is Finished after a commit. The ledger may be nil.
func (ex *noticeExchange) deferNotice(link twophase.Link, l *twophase.Ledger) (deferred bool) {
	e := ex.incoming.find(link)
	if e == nil || e.kind != twophase.Finished || l == nil || !l.Announcing(link.ID) {
		return false
	}
	ex.incoming.young[link] = e // so that it outlasts the wait
	ex.stating.deferred = append(ex.stating.deferred, readyLink{link, ex.clock.now})
	return true
}

// addNotice adds the confirmed notice of a link to a Notify, if the recipient's ledger still needs this
// member's statement. The ledger may be nil, and the notice is then dropped.
func (ex *noticeExchange) addNotice(op *control.Notify, link twophase.Link, l *twophase.Ledger) {
	e := ex.incoming.find(link)
	if e == nil || !e.confirmed {
		return
	}
	notice, standing := twophase.Notice{Link: link, Kind: e.kind}, twophase.Useless
	if l != nil {
		if l.Dated { // otherwise the group would refuse the statement, and has no use for the time
			notice.Second = e.second
		}
		standing = l.Standing(notice, ex.seat())
	}
	e.queued = false
	if standing != twophase.Early { // else it is reviewed again when the keyspace prepares its part
		ex.incoming.forget(link)
	}
	if standing == twophase.Wanted {
		op.List = append(op.List, notice)
		if ex.standsBy() {
			ex.stating.eager = ex.clock.now + eagerFor
		}
	}
}

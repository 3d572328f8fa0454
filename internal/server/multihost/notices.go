package multihost

import (
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// noticeExchange carries the votes and decisions of transactions across keyspaces between one replica
// and other groups (docs/internals/protocol/transactions.md). It runs far more often than the control
// plane, so it has its own timers.
type noticeExchange struct {
	*env
	*groupSeat
	pace *noticePace // of the node

	outgoing   outgoing
	incoming   incoming
	stating    stating
	contention contention
	linger     linger
}

// send tells other groups what is due, at the end of a round.
func (ex *noticeExchange) send() {
	ex.contention.observe(ex.Host.Plane().Transactions(), ex.clock.now)
	ex.timeCarrier()
	if ex.active() && ex.sendingDue() <= ex.clock.now {
		ex.sendNotices()
	}
}

// submit gives the replica's own group what is due, after send.
func (ex *noticeExchange) submit() {
	if ex.active() && ex.statingDue() <= ex.clock.now {
		ex.stateNotices()
	}
	if ex.active() && (ex.linger.until.at() <= ex.clock.now || ex.linger.effective && ex.clock.now < ex.contention.anyway) {
		ex.endLinger()
	}
}

// rescan has the next send look for open transactions in the rows, unless that is planned.
func (ex *noticeExchange) rescan() { ex.outgoing.repeater.wake(ex.clock.now) }

func (ex *noticeExchange) active() bool { return !ex.stopped && !ex.Host.Plane().Retired() }

// due returns the tick at which a replica next needs send or submit, or never.
func (ex *noticeExchange) due() message.Ticks {
	if !ex.active() {
		return never
	}
	return min(ex.sendingDue(), ex.statingDue(), ex.linger.until.at())
}

func (ex *noticeExchange) sendingDue() message.Ticks {
	if ex.Host.Plane().HasNotices() {
		return 0
	}
	o := &ex.outgoing
	return min(ex.decisiveDue(), o.finishBy.at(), o.repeater.next.at())
}

func (ex *noticeExchange) decisiveDue() message.Ticks {
	if len(ex.outgoing.decisive) == 0 {
		return never
	} else if ex.outgoing.count >= fullBatch {
		return 0
	}
	return ex.contention.allowed(ex.outgoing.rate, ex.clock.now)
}

// outgoing is what a replica has yet to tell other groups. None of it waits for longer than noticePace.finishDelay.
type outgoing struct {
	decisive batches // votes and decisions
	count    int     // of those
	rate     batchRate
	finished batches
	finishBy timer
	repeater repeater
}

// batches are notices by the group that gets them, each in order.
type batches map[uint64][]twophase.Notice

func (ex *noticeExchange) address(to *batches, notice twophase.Notice) {
	if *to == nil {
		*to = batches{}
	}
	for _, id := range ex.servers(notice.To) {
		(*to)[id] = appendNotice((*to)[id], notice, ex.clock.wall)
	}
}

// appendNotice adds to the notices for one group. One missing part aborts a transaction, so a
// coordinator that has lost patience asks only one of its keyspaces there. All members pick the same
// one. If that has its part after all, it votes, and the next repetition picks the next.
func appendNotice(list []twophase.Notice, notice twophase.Notice, wall int64) []twophase.Notice {
	impatient := notice.Kind == twophase.Fence || notice.Kind == twophase.Ask && wall > notice.Deadline
	if last := len(list) - 1; impatient && last >= 0 && list[last].ID == notice.ID && list[last].Kind == notice.Kind {
		return list
	}
	return append(list, notice)
}

func (ex *noticeExchange) post(all batches, repeat bool) {
	for _, id := range slices.Sorted(maps.Keys(all)) {
		if g := ex.dir.Group(id); g != nil {
			for list := range slices.Chunk(all[id], control.MaxNotices) {
				ex.out.multicast(g.Seats.Members, id, &control.Notices{Sender: ex.Group, Repeat: repeat, Urgent: ex.clock.now < ex.contention.here, List: list})
			}
		}
	}
}

// sendNotices sends what the replica's slots have made true, and repeats what has had no effect.
func (ex *noticeExchange) sendNotices() {
	o, now := &ex.outgoing, ex.clock.now
	if ex.Host.Plane().HasNotices() {
		o.repeater.next.by(now + repeatPeriod)
	}
	var overdue batches
	for _, notice := range ex.Host.Plane().TakeNotices() {
		ex.review(notice.Reverse(), now)
		switch notice.Kind {
		case twophase.Ask: // the vote is on its way, or is kept here unless there was no room
			if now < ex.incoming.askUntil {
				ex.address(&overdue, notice)
			}
		case twophase.Finished:
			ex.address(&o.finished, notice)
			o.finishBy.by(now + ex.pace.finishDelay())
		default:
			ex.address(&o.decisive, notice)
			o.count++
		}
	}
	if ex.decisiveDue() <= now {
		for _, id := range slices.Sorted(maps.Keys(o.decisive)) {
			o.decisive[id] = append(o.decisive[id], o.finished[id]...)
			delete(o.finished, id)
		}
		ex.post(o.decisive, false)
		o.decisive, o.count = nil, 0
		o.rate.spend(now, ex.pace.interval())
	}
	if len(o.finished) == 0 || o.finishBy.at() <= now {
		ex.post(o.finished, false)
		o.finished, o.finishBy = nil, timer{}
	}
	if o.repeater.next.at() <= now {
		o.repeater.step(ex.Host.Plane(), &ex.clock, ex.Now(), *ex.pace, func(notice twophase.Notice) {
			if !ex.hasFinished(notice) {
				ex.address(&overdue, notice)
			}
		})
	}
	ex.post(overdue, true)
}

// servers returns the keyspace's owner and, during a move, the target, which serves before the directory says so.
func (ex *noticeExchange) servers(keyspace string) []uint64 {
	owner := ex.dir.Owner([]byte(keyspace))
	if m := &owner.Orders.Move; m.Undecided() && m.Source == owner.ID && m.Ranges.Has(directory.Position([]byte(keyspace))) {
		return []uint64{owner.ID, m.Target}
	}
	return []uint64{owner.ID}
}

package pbft

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Reading is the input that a client, known by its link, sent a Read.
type Reading struct {
	Client auth.PublicKey
	Read   *message.Read
}

func (Reading) input() {}

// DueRead is a read to answer now: from the state that the Executes of these
// Effects lead to, or, if Late, with the word that it is to come again.
type DueRead struct {
	Reading
	Late    bool
	Crowded bool // it is Late because it found no room to wait in
}

// readQueue holds the unordered reads that wait for execution to reach their barrier.
type readQueue struct {
	quota   quota
	waiting []waitingRead // by arrival; bounded by the quota
	checked message.Seq   // no read waits for this slot or an earlier one
}

type waitingRead struct {
	Reading
	barrier message.Seq
	arrived message.Ticks
}

// readCost is the bytes that a waiting read counts for.
func readCost(q *message.Read) int {
	n := 128 + len(q.Keyspace)
	for _, op := range q.Ops {
		n += len(op) + 32
	}
	return n
}

// add queues a read, and reports whether there was room for it.
func (q *readQueue) add(in Reading, barrier message.Seq, now message.Ticks) bool {
	size := readCost(in.Read)
	if q.quota.full(in.Client, size) {
		return false
	}
	q.quota.add(in.Client, 1, size)
	q.waiting = append(q.waiting, waitingRead{in, barrier, now})
	return true
}

// release hands the host the reads whose barrier is reached, and as late those that
// have waited for a base timeout. If the state is not readable, all are dropped.
func (q *readQueue) release(now message.Ticks, executed message.Seq, readable bool, out *Effects) {
	if len(q.waiting) > 0 && !readable {
		q.waiting, q.quota.total = nil, usage{}
		clear(q.quota.each)
	}
	overdue := func(x *waitingRead) bool { return now-x.arrived >= q.quota.p.ViewTimeout }
	if len(q.waiting) == 0 || executed == q.checked && !overdue(&q.waiting[0]) {
		return // so the queue is searched at most once for each slot and tick
	}
	q.checked = executed
	q.waiting = slices.DeleteFunc(q.waiting, func(x waitingRead) bool { // an early read may overtake others
		late := executed < x.barrier
		if late && !overdue(&x) {
			return false
		}
		out.Reads = append(out.Reads, DueRead{Reading: x.Reading, Late: late})
		q.quota.add(x.Client, -1, -readCost(x.Read))
		return true
	})
}

// readable reports whether the state here may be shown: not before the status
// round after a start is over (D6), nor while a state transfer is awaited, nor
// once the epoch is over: the next may have written since.
func (r *Replica) readable() bool {
	return !r.catchUp.joining && !r.stopped && !r.catchUp.behind && !r.exec.over && !r.divergence.proven()
}

// onRead answers a read at once, lets it wait, or refuses it. Nothing is
// logged, asked for or sent to other replicas for its sake.
func (r *Replica) onRead(in Reading) {
	if !r.readable() {
		r.event(Event{Kind: EventIgnored, Reason: message.ReasonUnreadable, Peer: FromClient, Of: message.KindRead})
		return
	}
	barrier := in.Read.Barrier(r.log.barrier())
	if r.exec.ordered >= barrier {
		r.eff.Reads = append(r.eff.Reads, DueRead{Reading: in})
	} else if !r.reads.add(in, barrier, r.now) {
		r.eff.Reads = append(r.eff.Reads, DueRead{Reading: in, Late: true, Crowded: true})
	}
}

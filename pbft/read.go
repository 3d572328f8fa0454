package pbft

import "github.com/tagma-db/tagma/auth"

// Reading is the input that a client, known by its link, sent a Read.
type Reading struct {
	Client auth.PublicKey
	Read   *Read
}

func (Reading) input() {}

// DueRead is a read to answer now: from the state that the Executes of these
// Effects lead to, or, if Late, with the word that it is to come again.
type DueRead struct {
	Reading
	Late bool
}

// reads are those that wait for execution to reach their barrier, by arrival,
// so that barriers ascend: at most Params.PendingCount and PendingSize in all,
// ClientCount and ClientSize of one client.
type reads struct {
	waiting []waitingRead
	size    int
	each    map[auth.PublicKey]share
}

type waitingRead struct {
	Reading
	barrier Seq
	arrived Ticks
}

// readCost is the bytes that a waiting read counts for.
func readCost(q *Read) int {
	n := 128 + len(q.Keyspace)
	for _, op := range q.Ops {
		n += len(op) + 32
	}
	return n
}

// barrier is the slot up to which a read that arrives now must see the state:
// the highest for which this replica ever held a prepared certificate, in any
// view and any life, and the low watermark, below which certificates are
// dropped. A write that a client knows to be done was prepared, in memory and
// on disk, at q−f correct replicas at least; one of them is among any q that
// answer, and answers with that write or not at all.
func (r *Replica) barrier() Seq { return max(r.low, r.prepared) }

// readable reports whether the state here may be shown: not before the status
// round after a start is over (D6), nor while a state transfer is awaited, nor
// once the epoch is over: the next may have written since.
func (r *Replica) readable() bool { return !r.joining && !r.stopped && !r.behind && !r.over }

// onRead answers a read at once, lets it wait, or refuses it. Nothing is
// logged, asked for or sent to other replicas for its sake.
func (r *Replica) onRead(in Reading) {
	if !r.readable() {
		r.event(Event{Kind: EventIgnored, Reason: ReasonUnreadable, Peer: FromClient, Of: KindRead})
		return
	}
	barrier := r.barrier()
	if r.ordered >= barrier {
		r.eff.Reads = append(r.eff.Reads, DueRead{in, false})
		return
	}
	q, size, of := &r.reads, readCost(in.Read), r.reads.each[in.Client]
	if crowded(&r.p, len(q.waiting), q.size+size, of) ||
		of.count >= r.p.ClientCount || of.size+size > r.p.ClientSize {
		r.eff.Reads = append(r.eff.Reads, DueRead{in, true})
		return
	}
	q.size += size
	q.each[in.Client] = share{of.count + 1, of.size + size}
	q.waiting = append(q.waiting, waitingRead{in, barrier, r.now})
}

// serveReads ends the waiting of reads whose barrier is reached, or that have
// waited for a base time-out.
func (r *Replica) serveReads() {
	q := &r.reads
	if len(q.waiting) > 0 && !r.readable() {
		*q = reads{each: map[auth.PublicKey]share{}}
	}
	n := 0
	for ; n < len(q.waiting); n++ {
		x := &q.waiting[n]
		late := r.ordered < x.barrier
		if late && r.now-x.arrived < r.p.ViewTimeout {
			break
		}
		r.eff.Reads = append(r.eff.Reads, DueRead{x.Reading, late})
		size, of := readCost(x.Read), q.each[x.Client]
		q.size -= size
		if of.count == 1 {
			delete(q.each, x.Client)
		} else {
			q.each[x.Client] = share{of.count - 1, of.size - size}
		}
		*x = waitingRead{}
	}
	q.waiting = q.waiting[n:]
}

package pbft

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// execution is the replica's position in the agreed order. Slots are handed to the
// host one after the other, and the history digest chains them, so two replicas with
// equal histories have executed the same batches.
type execution struct {
	ordered   message.Seq // last slot handed to the host
	agreed    int64       // agreed time at that slot; it never decreases
	history   wire.Digest
	progress  message.Ticks // when ordered last rose
	undecided message.Seq   // executed slot that may end the epoch, until the host says; 0: none
	over      bool          // ordered was the epoch's last slot
}

// advance moves on to the next slot and returns it for the host.
func (x *execution) advance(p *message.Params, seq message.Seq, d wire.Digest, b *content.Batch, now message.Ticks) Ordered {
	x.ordered, x.agreed, x.history, x.progress = seq, max(x.agreed, b.Time), chain(x.history, d), now
	mayEnd := slices.ContainsFunc(b.Bodies, func(q *message.Request) bool { return bytes.Equal(q.Keyspace, ClusterKeyspace) })
	if mayEnd {
		x.undecided = seq
	}
	return Ordered{Seq: seq, Time: b.Time, Digest: d, History: x.history, Requests: b.Bodies, Interval: seq%p.Interval == 0, MayEnd: mayEnd}
}

// jump continues from a state that was restored or fetched.
func (x *execution) jump(to Installed, now message.Ticks) {
	x.ordered, x.agreed, x.history, x.over, x.progress = to.Seq, to.Time, to.History, to.Over, now
}

// ended takes the host's answer about a slot that might have ended the epoch.
func (x *execution) ended(in Ended) {
	if in.Seq == x.undecided {
		x.undecided = 0
	}
	x.over = x.over || in.Over
}

// paused reports whether the epoch is over or may be, so that nothing may execute [I11].
func (x *execution) paused() bool { return x.over || x.undecided != 0 }

// chain is H(s) = SHA-256(H(s−1), batch digest).
func chain(history, d wire.Digest) wire.Digest {
	var b [64]byte
	copy(b[:], history[:])
	copy(b[32:], d[:])
	return wire.Digest(message.ResultDigest(b[:]))
}

// ClusterKeyspace is the keyspace of operations on the cluster itself. A batch
// with such a request may end the epoch.
var ClusterKeyspace = []byte{0}

// decided returns the digest that is known to be committed at seq.
func (r *Replica) decided(seq message.Seq) (d wire.Digest, source int, ok bool) {
	if s := r.log.peek(seq); s != nil && s.committed {
		return s.digest, r.cfg.Primary(r.view), true
	}
	return r.catchUp.claimed(seq)
}

// execute hands committed batches to the host, in order and without gap.
func (r *Replica) execute() {
	for !r.catchUp.behind && !r.exec.paused() && r.exec.ordered < r.reach() { // behind: the rows are being replaced
		seq := r.exec.ordered + 1
		d, source, ok := r.decided(seq)
		if !ok || r.stopsExecution() {
			return
		}
		b := r.content(d, source)
		if b == nil {
			r.lookAhead(seq)
			return
		}
		if s := r.log.peek(seq); s == nil || !s.committed {
			r.event(Event{Kind: EventReplayed, Peer: source, Seq: seq, Digest: d})
		}
		r.wal.logBatch(r.eff, b)
		r.deliver(seq, d, b)
		r.wal.logExecuted(r.eff, seq, d)
		if seq%r.p.Window == 0 {
			r.eff.Sync = true // a catch-up alone starts no sync, and what waits is bounded
		}
	}
}

// reach is the highest slot that may be executed. What is executed waits for a
// sync, and at boundaries for a root: neither may be more than L slots behind,
// or a slow disk would let the queues of this replica grow for ever [I7]. One who
// catches up must also know a stable checkpoint that is not too old, which lets it
// forget: whoever is so far ahead has one, and sends it.
func (r *Replica) reach() message.Seq {
	return min(r.wal.lasting+r.p.Log, r.checkpoints.rooted+r.p.Log, r.log.low+2*r.p.Log)
}

// lookAhead fetches, once a tick, what the slots after one that waits for its
// content hold: a laggard that fetched one after the other would fall further
// behind a group under load.
func (r *Replica) lookAhead(seq message.Seq) {
	if !r.catchUp.mayPrefetch(r.now) {
		return
	}
	for end := seq + r.p.Window; seq < end; {
		seq++
		d, source, ok := r.decided(seq)
		if !ok {
			return
		}
		r.content(d, source)
	}
}

// deliver makes seq the last executed slot.
func (r *Replica) deliver(seq message.Seq, d wire.Digest, b *content.Batch) {
	r.justifySlot(seq, b.Bodies)
	r.divergence.probeAt = 0 // the checkpoint of any new slot compares the states
	r.eff.Execute = append(r.eff.Execute, r.exec.advance(&r.p, seq, d, b, r.now))
	r.catchUp.executed(seq, r.checkpoints.stableSeq())
	r.store.Archive(seq, d, b)
	r.trimArchive() // one who catches up would keep all that others did
	r.log.proposeAbove(seq)
	r.pool.executed(seq, b.Bodies, r.judgeNow, r.monitor.requestExecuted)
	s := r.log.peek(seq)
	r.monitor.slotExecuted(r.now, s)
	if r.pacer.enabled && r.viewHasLasted() && r.monitor.shrinkDue(r.now) {
		r.monitor.shrink(r.now)
	}
	if s == nil || seq > r.log.fixed { // else the NewView chose it, not the primary
		r.monitor.overtaken(s, r.openSlot(), r.pool.oldest())
	}
	if r.log.peek(seq+2*r.p.Window) != nil {
		r.recheck = true // it may be voted for now
	}
	if next := r.log.peek(seq + r.p.Window); next != nil && next.proposal != nil {
		next.ripe = r.now // a primary may send its slots long ahead
	}
}

// onEnded goes on after a batch that might have ended the epoch, or does not:
// then nothing above it ever executes here, and no request is waited for.
func (r *Replica) onEnded(in Ended) {
	r.exec.ended(in)
	if in.Over {
		r.event(Event{Kind: EventOver, Peer: -1, Seq: in.Seq})
		return
	}
	r.execute()
}

// onPostponed makes a request pending again that the host did not execute because
// its batch had reached the cost limit. It is among the next to be proposed.
func (r *Replica) onPostponed(q *message.Request) {
	oldest := r.pool.oldest()
	if e := r.pool.requeue(q, r.now); e != nil {
		e.fit = r.exec.ordered + 1
		e.by.Add(r.self)
		r.monitor.requestPostponed(r.now, e, oldest)
		r.store.KeepRequest(e.request)
	}
}

package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/host/reads"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// slotWait is how long a read waits for its slot. The replica then answers from its present state,
	// because the slot may be a liar's invention.
	slotWait = 20
	// workerWait is how long a read waits for a worker. Its client has asked others by then.
	workerWait = 300
)

// indexedReads answers the reads that have a message.ReadPoint, once they have passed the read barrier
// (docs/internals/protocol/reads.md). Such a read may have to wait twice more:
//
//  1. It waits until the replica has executed the slot that it names.
//  2. A long one waits for a worker. Clients take turns at that.
//
// A waiting read holds nothing but its own bytes. A long one gets its view of the state only when a worker is
// free, and loses it when the answer is built. So no client can pin memory or disk space by reading slowly.
type indexedReads struct {
	at     *endpoint
	state  *localState
	sync   *stateSync
	exec   *exec.Executor
	reader *reads.Server
	local  *local.Policy

	queue   readQueue
	running []*runningRead          // at most workers
	workers int                     // at least 1
	start   func(work, done func()) // nil runs long reads in the loop
}

type runningRead struct {
	*reads.IndexedRead
	queuedRead
}

// SetReadWorkers lets long reads of the key-value store or a service run outside the consensus loop, at most so many at a time.
// start runs work on another goroutine, and afterwards done in a round. No work may be running when the Host
// is closed, and no done may follow that.
func (p Plane) SetReadWorkers(workers int, start func(work, done func())) {
	p.h.reads.workers, p.h.reads.start = workers, start
}

// add answers a read, or has it wait. A repetition of one that is still here is dropped.
func (s *indexedReads) add(d pbft.Reading, point message.ReadPoint) {
	q := queuedRead{Reading: d, point: point, cfg: s.at.cfg, arrived: s.at.now}
	switch {
	case !point.Long && s.hasSlot(&q):
		s.answer(q)
	case slices.ContainsFunc(s.running, func(r *runningRead) bool { return r.repeats(d) }):
	case !s.queue.add(q):
		s.local.Reached(control.LimitWaitingReads, d.Client)
		s.turnAway(&q)
	case point.Long:
		s.serve()
	}
}

func (s *indexedReads) hasSlot(q *queuedRead) bool {
	return uint64(q.point.Slot) <= s.state.Seq || s.at.now-q.arrived >= slotWait
}

// turnAway tells the client to come again.
func (s *indexedReads) turnAway(q *queuedRead) {
	s.at.outbox.ToClient(q.Client, (&message.ReadAnswer{Nonce: q.Read.Nonce}).Frame(s.at.cfg, s.at.self))
}

// serve answers or starts the reads that need wait no longer. It runs between slots.
func (s *indexedReads) serve() {
	if s.queue.empty() {
		return
	}
	readable := !s.at.retired && s.sync.wanted == nil && !s.state.Partial && !s.exec.Over()
	s.queue.removeFunc(func(q *queuedRead) bool {
		switch {
		case !readable || q.cfg != s.at.cfg:
		case !q.point.Long && s.hasSlot(q):
			s.answer(*q)
		case s.at.now-q.arrived >= workerWait:
			s.turnAway(q)
		default:
			return false
		}
		return true
	})
	for len(s.running) < s.workers {
		q, ok := s.queue.next(s.hasSlot)
		if !ok {
			return
		}
		s.answer(q)
	}
}

func (s *indexedReads) answer(q queuedRead) {
	r, self := &runningRead{s.reader.BeginIndexed(q.Reading, q.point, s.at.self), q}, s.at.self
	s.at.refuse(q.Client, q.Read.Nonce, q.Read.Keyspace, r.Reason)
	var frame *wire.Frame
	work := func() {
		r.Run()
		frame = r.Answer.Frame(q.cfg, self)
	}
	if !q.point.Long || s.start == nil {
		work()
		s.finish(r, frame)
		return
	}
	s.running = append(s.running, r)
	s.start(work, func() {
		s.running = slices.DeleteFunc(s.running, func(other *runningRead) bool { return other == r })
		s.finish(r, frame)
		if s.state.checkpoints.full {
			s.state.Rows.Reclaim()
		}
		s.serve()
	})
}

func (s *indexedReads) finish(r *runningRead, answer *wire.Frame) {
	r.Finish()
	// The answer may be made from rows that could not be read [D6].
	if s.state.Rows.Err() == nil && r.cfg == s.at.cfg {
		s.at.outbox.ToClient(r.Client, answer)
	}
}

func (s *indexedReads) close() {
	for _, r := range s.running {
		r.Abandon()
	}
	s.running = nil
}

package node

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/quorum"
)

// worker runs what the host wants done beside it, one thing after the other.
// How much may wait is bounded by the host.
type worker struct {
	mu      sync.Mutex
	queue   []func()
	some    sync.Cond
	over    bool
	closing chan struct{} // ends the wait for a turn
	ended   chan struct{}
	ran     atomic.Int64 // things done that the host has not heard of
	wake    func()
	took    time.Duration // what was done in turn last
}

func newWorker(wake func()) *worker {
	w := &worker{closing: make(chan struct{}), ended: make(chan struct{}), wake: wake}
	w.some.L = &w.mu
	go w.run()
	return w
}

// do queues work.
func (w *worker) do(work func()) {
	w.mu.Lock()
	w.queue = append(w.queue, work)
	w.mu.Unlock()
	w.some.Signal()
}

func (w *worker) run() {
	defer close(w.ended)
	for {
		w.mu.Lock()
		for len(w.queue) == 0 && !w.over {
			w.some.Wait()
		}
		if w.over {
			w.mu.Unlock()
			return
		}
		work := w.queue[0]
		w.queue = w.queue[1:]
		w.mu.Unlock()
		work()
		w.ran.Add(1)
		w.wake()
	}
}

// close waits for the work under way and drops the rest.
func (w *worker) close() {
	w.mu.Lock()
	w.over = true
	w.mu.Unlock()
	w.some.Signal()
	close(w.closing)
	<-w.ended
}

// idle reports whether nothing waits to be done.
func (w *worker) idle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.queue) == 0
}

// maxTurn is the longest time that each turn has before the next begins.
const maxTurn = 40 * time.Millisecond

// inTurn staggers work that all replicas of a group would start at the same moment. Only
// so many do it at a time that the others are a quorum and keep answering.
func (w *worker) inTurn(work func(), id int, size quorum.Size) func() {
	asked := time.Now()
	return func() {
		if spare := int(size) - size.Quorum(); spare > 0 && w.idle() {
			select {
			case <-time.After(time.Until(asked.Add(time.Duration(id/spare) * min(w.took, maxTurn)))):
			case <-w.closing:
			}
		}
		began := time.Now()
		work()
		w.took = max(time.Since(began), w.took/2)
	}
}

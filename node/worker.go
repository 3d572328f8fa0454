package node

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/quorum"
)

// worker runs what the host wants done beside it, one thing after the other.
// How much may wait is bounded by the host.
type worker struct {
	mu    sync.Mutex
	queue []func()
	some  sync.Cond
	over  bool
	ended chan struct{}
	ran   atomic.Int64 // things done that the host has not heard of
	wake  func()
	took  time.Duration // what was done in turn last
}

func newWorker(wake func()) *worker {
	w := &worker{ended: make(chan struct{}), wake: wake}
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

// inTurn has the members do on their workers' goroutines what they would all do now,
// only so many at a time that the others are a quorum, which answers at once.
func (n *Node) inTurn(work func()) func() {
	asked, size := time.Now(), quorum.Size(len(n.folder.genesis.Nodes))
	return func() {
		if spare := int(size) - size.Quorum(); spare > 0 && n.worker.idle() {
			turn := time.Duration(n.folder.id / spare)
			select {
			case <-time.After(time.Until(asked.Add(turn * min(n.worker.took, maxTurn)))):
			case <-n.closing:
			}
		}
		began := time.Now()
		work()
		n.worker.took = max(time.Since(began), n.worker.took/2)
	}
}

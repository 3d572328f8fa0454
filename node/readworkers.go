package node

import (
	"sync"
	"time"
)

// readWorkers runs the long reads of one replica outside the loop lock. The replicas of a node share
// a number of slots, and each starts at most that many reads at a time.
type readWorkers struct {
	slots    chan struct{}     // holds one value for each read that runs on this node
	finished chan finishedRead // never full
	running  sync.WaitGroup
	closing  chan struct{}
	disk     *disk
	wake     func()
}

type finishedRead struct {
	done func()
	took time.Duration
}

func newReadWorkers(d *disk, wake func()) *readWorkers {
	return &readWorkers{slots: d.readSlots, finished: make(chan finishedRead, cap(d.readSlots)), closing: make(chan struct{}), disk: d, wake: wake}
}

// start serves host.Plane.SetReadWorkers.
func (w *readWorkers) start(work, done func()) {
	w.running.Go(func() {
		select {
		case w.slots <- struct{}{}:
		case <-w.closing:
			return
		}
		began := time.Now()
		// A failure of a store stops the node in its next round.
		if err := w.disk.guard(func() error { work(); return nil }); err == nil {
			w.finished <- finishedRead{done, time.Since(began)}
		}
		<-w.slots
		w.wake()
	})
}

// finish sends the answers that are ready, and has each client's share pay for its worker's time.
// The caller holds the loop lock.
func (w *readWorkers) finish(s *scheduler) {
	for range len(w.finished) {
		r := <-w.finished
		s.ChargeFor(r.took, r.done)
	}
}

// close waits for the reads that run, and drops the others.
func (w *readWorkers) close() {
	close(w.closing)
	w.running.Wait()
}

package node

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tagma-db/tagma/internal/base/admission"
)

// cpuProbe measures how long the process waits for a CPU, by how late a timer of one tick
// fires. The timer has a goroutine of its own, so the loop's work and the disk do not count.
// The loop lock guards all but the result.
type cpuProbe struct {
	running bool
	late    atomic.Pointer[time.Duration] // nil until the running timer has fired
}

// start begins a measurement unless one is under way.
func (p *cpuProbe) start() {
	if p.running {
		return
	}
	p.running = true
	due := time.Now().Add(tick)
	time.AfterFunc(tick, func() { p.late.Store(new(time.Since(due))) })
}

// result returns a finished measurement, once.
func (p *cpuProbe) result() (late time.Duration, ok bool) {
	done := p.late.Swap(nil)
	if done == nil {
		return 0, false
	}
	p.running = false
	return *done, true
}

// runQueueProbe measures how long the reader of a connection waits for a CPU. Unlike a timer's goroutine, that
// also waits behind all others that can run. It takes samples only while somebody asks, and is safe for concurrent use.
type runQueueProbe struct {
	requestsWait atomic.Bool // admission.Delay.Waiting, as of the last round

	mu       sync.Mutex
	sampling bool
	askedAt  time.Time
	mean     admission.RunQueue // zero while it takes no samples
}

// wait returns the mean of the recent samples, and has more taken for the next second.
func (p *runQueueProbe) wait() admission.RunQueue {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.askedAt = time.Now(); !p.sampling {
		p.sampling = true
		p.sample()
	}
	return p.mean
}

func (p *runQueueProbe) sample() {
	due := time.Now().Add(tick)
	time.AfterFunc(tick, func() {
		runtime.Gosched()
		p.note(time.Since(due))
	})
}

func (p *runQueueProbe) note(wait time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mean.Note(wait, p.requestsWait.Load())
	if p.sampling = time.Since(p.askedAt) < admission.WaitMemory; p.sampling {
		p.sample()
	} else {
		p.mean = admission.RunQueue{}
	}
}

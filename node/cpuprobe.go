package node

import (
	"sync/atomic"
	"time"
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

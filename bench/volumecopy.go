package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os/exec"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/internal/base/async"
)

// copyKind is a phase that copies data. Each function prepares its system, and then calls copyRun.measure once.
type copyKind struct {
	tagma, etcd func(*volumeRun, context.Context, *copyRun) error // nil: the system skips the phase
}

// copyRun measures one copy beside paced writes.
type copyRun struct {
	of     *volumeRun
	number int
	phase  volumePhase
	others []cost // of the processes that took part and are not among the system's servers
}

func (v *volumeRun) runCopy(ctx context.Context, number int, phase volumePhase, kind copyKind) error {
	run := kind.etcd
	if v.build.binary != "" {
		run = kind.tagma
	}
	if run == nil || len(v.servers) == 0 {
		log.Printf("%s has no %s", v.name, phase.name)
		return nil
	}
	return run(v, ctx, &copyRun{of: v, number: number, phase: phase})
}

func (c *copyRun) note(name string, value float64) {
	c.of.note(fmt.Sprintf("phase %d, %s: %s", c.number, c.phase.name, name), value)
}

// measure adds the phase's row, and the cost of the busiest process.
func (c *copyRun) measure(ctx context.Context, do func(context.Context) error) error {
	before, err := c.of.costs()
	if err == nil {
		err = c.of.measure(ctx, c.number, c.phase, phaseKind{load: func(l *volumeLoad, ctx context.Context) error { return l.writeDuring(ctx, do) }})
	}
	after, afterErr := c.of.costs()
	if err = cmp.Or(err, afterErr); err != nil {
		return err
	}
	for id, a := range after {
		c.others = append(c.others, cost{cpuSeconds: a.cpuSeconds - before[id].cpuSeconds, writtenMiB: a.writtenMiB - before[id].writtenMiB})
	}
	var most cost
	for _, x := range c.others {
		most.cpuSeconds, most.writtenMiB = max(most.cpuSeconds, x.cpuSeconds), max(most.writtenMiB, x.writtenMiB)
	}
	c.note("most CPU time of a process, seconds", most.cpuSeconds)
	c.note("most written by a process, MiB", most.writtenMiB)
	return nil
}

// measureCommand is measure for a copy that one command makes, or waits for.
func (c *copyRun) measureCommand(ctx context.Context, program string, args ...string) error {
	return c.measure(ctx, func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, program, args...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w:\n%s", cmd, err, out)
		}
		const blockBytes = 512
		p := cmd.ProcessState
		c.others = append(c.others, cost{cpuSeconds: (p.UserTime() + p.SystemTime()).Seconds(), writtenMiB: float64(p.SysUsage().(*syscall.Rusage).Oublock) * blockBytes / mib})
		return nil
	})
}

// writerInterval is the time between two writes of a paced caller. A longer latency lowers the rate.
const writerInterval = 200 * time.Millisecond

// writeDuring overwrites random keys at the rate of -writes until do returns. That begins at once,
// because the time in which the writers start would otherwise count as the copy's.
func (l *volumeLoad) writeDuring(ctx context.Context, do func(context.Context) error) error {
	done := make(chan error, 1)
	go func() { done <- do(ctx) }()
	callers := max(l.o.volume.writes/int(time.Second/writerInterval), 1)
	interval := time.Duration(callers) * time.Second / time.Duration(l.o.volume.writes)
	var stops []func() error
	for caller := range callers {
		stops = append(stops, repeat(ctx, interval, func() error {
			p := lightPair
			if l.data.Keys > 0 {
				p = l.data.pair(rand.IntN(l.data.Keys), rand.Uint64())
			}
			return l.call(ctx, 1, func(ctx context.Context) error { return l.store.put(ctx, caller, p) })
		}))
		async.Sleep(ctx, interval/time.Duration(callers))
	}
	return errors.Join(<-done, parallel(callers, func(caller int) error { return stops[caller]() }))
}

// paced gives the latency with which that beside a copy is compared.
func (l *volumeLoad) paced(ctx context.Context) error { return l.writeDuring(ctx, l.idle) }

// change overwrites every hundredth key.
func (l *volumeLoad) change(ctx context.Context) error {
	const stride = 100
	for i := 0; i < l.data.Keys && !l.timeIsUp(); {
		var pairs []pair
		for ; i < l.data.Keys && len(pairs) < l.data.txnKeys(); i += stride {
			pairs = append(pairs, l.data.pair(i, rand.Uint64()))
		}
		if err := l.putAll(ctx, pairs); err != nil {
			return err
		}
	}
	return nil
}

// poll calls done at an interval until it reports true or fails. It has no deadline, because a copy grows with its store.
func poll(ctx context.Context, interval time.Duration, done func() (bool, error)) error {
	for {
		if over, err := done(); over || err != nil {
			return err
		}
		if !async.Sleep(ctx, interval) {
			return context.Cause(ctx)
		}
	}
}

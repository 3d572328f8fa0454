package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"regexp"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tagma-db/tagma/internal/base/async"
)

// trial is one row of a sustained workload. Each of its turns has a new cluster that runs alone,
// so it inherits no history or memory, and pays for no other cluster's background work.
type trial struct {
	sample
	load   mix
	row    string // with "/" and the system's name, it is what -only matches
	system string
	start  func() (*system, error)
}

// sustained measures long turns with periodic compaction, on clusters that tolerate one fault.
func sustained(ctx context.Context, o options, l *lab) (*report, error) {
	r := &report{xLabel: "callers", yLabel: "puts per second"}
	r.table("Workload", "Callers", "System", "Ops/s", "× etcd", "p50 ms", "p99 ms", "p99.9 ms", "Max ms", "Server CPU µs/op", "Busiest server", "Peak MiB", "Peak MiB per server")
	for _, m := range []mix{{"put", 100, 1}, {"put", 100, 64}, {"put", 100, maxCallers}, {"mixed", 50, maxCallers}} {
		var trials []*trial
		add := func(name string, start func() (*system, error)) {
			trials = append(trials, &trial{load: m, row: fmt.Sprintf("%s/%d", m.name, m.callers), system: name, start: start})
		}
		add("etcd", func() (*system, error) { return l.startEtcd(ctx, 3) })
		for _, v := range o.variants() {
			add(v.name, func() (*system, error) { return l.startTagma(ctx, v, groupSize) })
			add(v.name+viaGateway, func() (*system, error) { return l.startBehindGateway(ctx, v) })
		}
		measured, err := l.runTrials(ctx, o, trials, measureLoad)
		if err != nil {
			return nil, err
		}
		for _, t := range measured {
			r.row([]string{m.name, fmt.Sprint(m.callers), t.system}, t.rate(), t.rate()/trials[0].rate(), t.percentileMillis(50), t.percentileMillis(99),
				t.percentileMillis(99.9), t.percentileMillis(100), t.cpuMicros(), t.busiestMicros(), t.residentMiB, t.serverMiB)
			if m.putPercent == 100 {
				r.point(t.system, float64(m.callers), t.rate())
			}
		}
	}
	return r, nil
}

// measurement adds one turn on a warm system to a trial's sample.
type measurement func(context.Context, options, *trial, *system) error

// runTrials lets the trials that -only selects take turns, and returns them.
func (l *lab) runTrials(ctx context.Context, o options, trials []*trial, measure measurement) ([]*trial, error) {
	return takeTurns(l, o.only, o.turns, trials, func(t *trial) error { return t.run(ctx, o, measure) })
}

// takeTurns runs the trials whose names match, one after the other and each in a cleared lab, and returns them.
func takeTurns[T interface{ name() string }](l *lab, only *regexp.Regexp, turns int, trials []T, run func(T) error) (selected []T, err error) {
	for _, t := range trials {
		if only.MatchString(t.name()) {
			selected = append(selected, t)
		}
	}
	for turn := range turns {
		for _, t := range selected {
			log.Printf("%s: turn %d of %d", t.name(), turn+1, turns)
			if err := run(t); err != nil {
				return nil, fmt.Errorf("%s: %w", t.name(), err)
			}
			if err := l.clear(); err != nil {
				return nil, err
			}
		}
	}
	return selected, nil
}

func (t *trial) name() string { return t.row + "/" + t.system }

// run warms up for one compaction interval, so that every compaction has as much to do.
func (t *trial) run(ctx context.Context, o options, measure measurement) error {
	s, err := t.start()
	if err != nil {
		return err
	}
	if err := fill(ctx, s); err != nil {
		return err
	}
	if err := t.load.turn(ctx, s, o.compact, &sample{}); err != nil {
		return err
	}
	stop := repeat(ctx, o.compact, func() error {
		if err := s.store.put(ctx, 0, pairOf(0, 0)); err != nil { // a revision can be compacted only once
			return err
		}
		return s.history.compact(ctx)
	})
	return errors.Join(measure(ctx, o, t, s), stop())
}

const memoryInterval = 250 * time.Millisecond

// trackMemory samples the servers' memory until stop is called, which notes the peak.
func (s *sample) trackMemory(ctx context.Context, of *system) (stop func() error) {
	var peak sample
	stopSampling := repeat(ctx, memoryInterval, func() error {
		u, err := of.processUsage()
		peak.noteMemory(u)
		return err
	})
	return func() error {
		err := stopSampling()
		s.noteMemory(usage{residentMiB: peak.residentMiB, serverMiB: peak.serverMiB})
		return err
	}
}

func measureLoad(ctx context.Context, o options, t *trial, s *system) error {
	stop := t.trackMemory(ctx, s)
	var profiling errgroup.Group
	if o.profile {
		profiling.Go(func() error {
			_, err := s.profile(ctx, o, o.sustain, t.name())
			return err
		})
	}
	return errors.Join(t.load.turn(ctx, s, o.sustain, &t.sample), stop(), profiling.Wait())
}

// repeat calls do at once and then at every interval, until it fails or stop is called.
// Stop waits for a call in progress, and returns the failure.
func repeat(ctx context.Context, interval time.Duration, do func() error) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	failure := make(chan error, 1)
	go func() {
		for {
			began := time.Now()
			if err := do(); err != nil || !async.Sleep(ctx, interval-time.Since(began)) {
				failure <- err
				return
			}
		}
	}()
	return func() error {
		cancel()
		return <-failure
	}
}

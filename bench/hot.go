package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

const hotKeys, maxCallers = 10_000, 256

// mix is one kind of load on the hot keys.
type mix struct {
	name       string
	putPercent int
	callers    int
}

// hot measures single puts and linearizable gets on clusters that tolerate one fault.
func hot(ctx context.Context, o options, l *lab) (*report, error) {
	systems, err := l.startClusters(ctx, o)
	if err != nil {
		return nil, err
	}
	for _, s := range systems {
		if err := fill(ctx, s); err != nil {
			return nil, fmt.Errorf("%s: %w", s.name, err)
		}
	}
	r := &report{xLabel: "callers", yLabel: "puts per second"}
	r.table("Workload", "Callers", "System", "Ops/s", "× etcd", "p50 ms", "p99 ms", "Server CPU µs/op", "Busiest server", "Memory MiB", "MiB per server")
	for _, m := range []mix{{name: "put", putPercent: 100}, {name: "get"}, {name: "mixed", putPercent: 50}} {
		for _, m.callers = range []int{1, 64, maxCallers} {
			if err := m.compare(ctx, o, systems, r); err != nil {
				return nil, err
			}
		}
	}
	if !o.only.MatchString("idle") {
		return r, nil
	}
	return r, reportIdle(ctx, idleTurns*o.turn, systems, r)
}

// fill puts every hot key.
func fill(ctx context.Context, s *system) error { return fillKeys(ctx, s, maxCallers, hotKeys) }

func fillKeys(ctx context.Context, s *system, callers, keys int) error {
	return parallel(callers, func(caller int) (err error) {
		for i := caller; i < keys && err == nil; i += callers {
			err = s.store.put(ctx, caller, pairOf(i, 0))
		}
		return err
	})
}

// idleTurns is how many turns without load pass before memory counts as idle.
const idleTurns = 2

func reportIdle(ctx context.Context, rest time.Duration, systems []*system, r *report) error {
	select {
	case <-time.After(rest):
	case <-ctx.Done():
		return ctx.Err()
	}
	r.table("System", "Idle MiB per server", "× etcd")
	var etcd float64
	for _, s := range systems {
		u, err := s.usage()
		if err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		etcd = cmp.Or(etcd, u.serverMiB)
		r.row([]string{s.name}, u.serverMiB, u.serverMiB/etcd)
	}
	return nil
}

// startClusters returns etcd first.
func (l *lab) startClusters(ctx context.Context, o options) ([]*system, error) {
	etcd, err := l.startEtcd(ctx, 3)
	if err != nil {
		return nil, err
	}
	raft, err := l.startRaft(ctx)
	if err != nil {
		return nil, err
	}
	tagmas, err := l.startTagmas(ctx, o, groupSize)
	if err != nil {
		return nil, err
	}
	systems := []*system{etcd, raft}
	for _, tagma := range tagmas {
		gateway, err := l.startGateway(tagma)
		if err != nil {
			return nil, err
		}
		systems = append(systems, tagma, gateway)
	}
	return systems, nil
}

// sample accumulates the turns of one system.
type sample struct {
	work
	latencies                       []time.Duration
	seconds, residentMiB, serverMiB float64
}

func (s *sample) rate() float64 { return float64(len(s.latencies)) / s.seconds }

// cpuMicros is the servers' CPU time for one operation.
func (s *sample) cpuMicros() float64 { return 1e6 * s.cpuSeconds / float64(len(s.latencies)) }

// busiestMicros is the busiest server's CPU time for one operation.
func (s *sample) busiestMicros() float64 { return 1e6 * s.busiestSeconds / float64(len(s.latencies)) }

// writtenKiB is what the servers write to disk for one operation.
func (s *sample) writtenKiB() float64 { return 1024 * s.writtenMiB / float64(len(s.latencies)) }

// merge adds the turns of another sample.
func (s *sample) merge(other sample) {
	s.latencies, s.seconds = append(s.latencies, other.latencies...), s.seconds+other.seconds
	s.work = work{s.cpuSeconds + other.cpuSeconds, s.writtenMiB + other.writtenMiB, s.busiestSeconds + other.busiestSeconds}
	s.noteMemory(usage{residentMiB: other.residentMiB, serverMiB: other.serverMiB})
}

func (s *sample) noteMemory(u usage) {
	s.residentMiB, s.serverMiB = max(s.residentMiB, u.residentMiB), max(s.serverMiB, u.serverMiB)
}

// percentileMillis is NaN if no call has succeeded.
func (s *sample) percentileMillis(p float64) float64 {
	slices.Sort(s.latencies)
	n := len(s.latencies)
	if n == 0 {
		return math.NaN()
	}
	return s.latencies[min(int(float64(n)*p/100), n-1)].Seconds() * 1000
}

func (m mix) compare(ctx context.Context, o options, systems []*system, r *report) error {
	samples := make([]sample, len(systems))
	for range o.turns {
		for i, s := range systems {
			if !o.only.MatchString(fmt.Sprintf("%s/%d/%s", m.name, m.callers, s.name)) {
				continue
			}
			if err := m.turn(ctx, s, o.turn, &samples[i]); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
		}
	}
	for i, x := range samples {
		if len(x.latencies) == 0 {
			continue
		}
		r.row([]string{m.name, fmt.Sprint(m.callers), systems[i].name}, x.rate(), x.rate()/samples[0].rate(),
			x.percentileMillis(50), x.percentileMillis(99), x.cpuMicros(), x.busiestMicros(), x.residentMiB, x.serverMiB)
		if m.putPercent == 100 {
			r.point(systems[i].name, float64(m.callers), x.rate())
		}
	}
	return nil
}

func (m mix) turn(ctx context.Context, s *system, duration time.Duration, into *sample) error {
	return into.measure(s, m.callers, duration, func(caller int) error { return m.operation(ctx, s.store, caller) })
}

// measure adds a turn in which callers repeat an operation.
func (s *sample) measure(on *system, callers int, duration time.Duration, operation func(caller int) error) error {
	return s.measureWhile(on, callers, func(elapsed time.Duration) bool { return elapsed < duration }, operation)
}

// measureWhile is measure with another end of the turn. Each caller does at least one operation.
func (s *sample) measureWhile(on *system, callers int, more func(elapsed time.Duration) bool, operation func(caller int) error) error {
	addWork := on.meterWork()
	latencies, start := make([][]time.Duration, callers), time.Now()
	if err := parallel(callers, func(caller int) error {
		for {
			began := time.Now()
			err := operation(caller)
			latencies[caller] = append(latencies[caller], time.Since(began))
			if err != nil || !more(time.Since(start)) {
				return err
			}
		}
	}); err != nil {
		return err
	}
	s.seconds += time.Since(start).Seconds()
	after, err := on.processUsage()
	s.latencies = append(s.latencies, slices.Concat(latencies...)...)
	s.noteMemory(after)
	return errors.Join(err, addWork(&s.work))
}

func (m mix) operation(ctx context.Context, s store, caller int) error {
	i := rand.IntN(hotKeys)
	if rand.IntN(100) < m.putPercent {
		return s.put(ctx, caller, pairOf(i, rand.Uint64()))
	}
	value, err := s.get(ctx, caller, keyOf(i))
	if err == nil && len(value) != valueSize {
		err = fmt.Errorf("key %s has a value of %d bytes", keyOf(i), len(value))
	}
	return err
}

func parallel(callers int, work func(caller int) error) error {
	var group errgroup.Group
	for caller := range callers {
		group.Go(func() error { return work(caller) })
	}
	return group.Wait()
}

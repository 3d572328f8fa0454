package main

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tagma-db/tagma/internal/base/async"
)

// restart kills each node of a busy cluster once, and measures how long it takes to come back.
// The latencies of its trials are those of the restarts.
func restart(ctx context.Context, o options, l *lab) (*report, error) {
	var trials []*trial
	for _, v := range o.variants() {
		trials = append(trials, &trial{load: mix{"put", 100, maxCallers}, row: "restart", system: v.name,
			start: func() (*system, error) { return l.startTagma(ctx, v, groupSize) }})
	}
	measured, err := l.runTrials(ctx, o, trials, l.killEach)
	if err != nil {
		return nil, err
	}
	r := &report{xLabel: "restarts, from the fastest", yLabel: "seconds"}
	r.table("System", "Kills", "Fastest restart ms", "Median ms", "Slowest ms")
	for _, t := range measured {
		r.row([]string{t.system, fmt.Sprint(len(t.latencies))}, t.percentileMillis(0), t.percentileMillis(50), t.percentileMillis(100))
		for i, took := range slices.Sorted(slices.Values(t.latencies)) {
			r.point(t.system, float64(i+1), took.Seconds())
		}
	}
	return r, nil
}

// killEach spreads its kills over a turn, because a restart depends on how much of the WAL is not yet flushed.
func (l *lab) killEach(ctx context.Context, o options, t *trial, s *system) error {
	group, ctx := errgroup.WithContext(ctx)
	var done atomic.Bool
	for caller := range t.load.callers {
		group.Go(func() (err error) {
			for err == nil && !done.Load() {
				err = t.load.operation(ctx, s.store, caller)
			}
			return err
		})
	}
	group.Go(func() error {
		defer done.Store(true)
		for id := range slices.Backward(s.servers) { // upwards, each victim would be the next primary
			if !async.Sleep(ctx, o.sustain/groupSize) {
				return ctx.Err()
			}
			took, err := l.killAndCatchUp(ctx, s, id)
			if err != nil {
				return err
			}
			t.latencies = append(t.latencies, took)
		}
		return nil
	})
	return group.Wait()
}

// killAndCatchUp returns the time from a node's start until it is ready, and has executed all
// that any node had executed by then.
func (l *lab) killAndCatchUp(ctx context.Context, s *system, id int) (time.Duration, error) {
	s.servers[id].Kill()
	began := time.Now()
	server, err := l.startOn(nil, s.servers[id].Cmd.Args)
	if err != nil {
		return 0, err
	}
	s.servers[id] = server
	if err := await(ctx, s.monitors[id].ready); err != nil {
		return 0, err
	}
	var target uint64
	for _, m := range s.monitors {
		executed, err := m.awaitSlot(ctx, 0)
		if err != nil {
			return 0, err
		}
		target = max(target, executed)
	}
	_, err = s.monitors[id].awaitSlot(ctx, target)
	return time.Since(began), err
}

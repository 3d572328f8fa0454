package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/prometheus/procfs"
	"golang.org/x/sync/errgroup"
)

// quietTrial measures the nodes' CPU time for a put beside watchers that see nothing.
type quietTrial struct {
	sample  // with the CPU time of the nodes alone
	kind    quietKind
	count   int // of watchers
	variant variant
	alone   *quietTrial // the same kind of cluster without watchers

	gatewayMiB float64 // the highest peak of any gateway
}

// quietKind says what each watcher has to itself.
type quietKind string

const (
	ownGateway quietKind = "gateways"
	ownKey     quietKind = "subscribers" // a Go client with its own client key
	ownUser    quietKind = "users"       // of one gateway
)

func (t *quietTrial) name() string {
	return fmt.Sprintf("quiet/%s/%d/%s", t.kind, t.count, t.variant.name)
}

func reportQuietWatchers(ctx context.Context, o options, l *lab, r *report) error {
	var trials []*quietTrial
	for _, v := range o.variants() {
		add := func(kind quietKind, counts ...int) {
			alone := &quietTrial{kind: kind, variant: v}
			alone.alone, trials = alone, append(trials, alone)
			for _, count := range slices.Compact(counts) {
				trials = append(trials, &quietTrial{kind: kind, count: count, variant: v, alone: alone})
			}
		}
		add(ownGateway, 1, o.plane.gateways) // a single gateway leaves the writes fastest, and so needs the most memory
		add(ownKey, o.plane.subscribers)
		add(ownUser, o.plane.users)
	}
	measured, err := takeTurns(l, o.only, o.plane.turns, trials, func(t *quietTrial) error { return t.run(ctx, o, l) })
	if err != nil || len(measured) == 0 {
		return err
	}
	r.table("Quiet watchers", "System", "Puts/s", "Node CPU µs/put", "× without watchers", "Busiest node", "Peak MiB of a gateway")
	for _, t := range measured {
		if t.kind != ownGateway || t.count == 0 { // the peak of a gateway with users is that of hashing their passwords
			t.gatewayMiB = math.NaN()
		}
		r.row([]string{fmt.Sprint(t.count, " ", t.kind), t.variant.name}, t.rate(), t.cpuMicros(), t.cpuMicros()/t.alone.cpuMicros(), t.busiestMicros(), t.gatewayMiB)
	}
	return nil
}

// start runs a cluster with the trial's watchers. Trials of one kind differ only in their number.
func (t *quietTrial) start(ctx context.Context, o options, l *lab) (*quietWatchers, error) {
	v := t.variant
	if t.kind == ownKey {
		v.moreClients = o.plane.subscribers
	}
	s, err := l.startTagma(ctx, v, groupSize)
	if err != nil {
		return nil, err
	}
	q := l.newQuietWatchers(ctx, s)
	switch t.kind {
	case ownGateway:
		err = q.addGateways(t.count)
	case ownKey:
		err = q.addSubscribers(t.count)
	case ownUser:
		err = q.addUsers(t.count)
	}
	if err != nil {
		return nil, err
	}
	return q, q.verify()
}

// run adds one turn on a new cluster, after a warm-up.
func (t *quietTrial) run(ctx context.Context, o options, l *lab) error {
	q, err := t.start(ctx, o, l)
	if err != nil {
		return err
	}
	s := q.cluster
	put := func(caller int) error {
		return s.store.put(ctx, caller, pair{[]byte(objectKey(rand.IntN(o.plane.objects))), randomObject()})
	}
	if err := new(sample).measure(s, planeCallers, o.plane.phase/10, put); err != nil {
		return err
	}
	var profiling errgroup.Group
	if o.profile {
		profiling.Go(func() error {
			_, err := s.profile(ctx, o, o.plane.phase/2, t.name())
			return err
		})
	}
	if err := errors.Join(t.measure(s.nodesOnly(), planeCallers, o.plane.phase/2, put), profiling.Wait()); err != nil {
		return err
	}
	err = q.verify()
	for _, gateway := range s.servers[groupSize:] {
		mib, failure := peakMiB(gateway.Pid())
		t.gatewayMiB, err = max(t.gatewayMiB, mib), errors.Join(err, failure)
	}
	return err
}

// peakMiB is the highest resident memory that a process has had.
func peakMiB(pid int) (float64, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return 0, err
	}
	status, err := process.NewStatus()
	return float64(status.VmHWM) / (1 << 20), err
}

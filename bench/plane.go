package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	planeConnections = 3
	pacedRate        = 100 // writes a second
	listPage         = 500 // objects
)

// planeOptions size the control-plane workload.
type planeOptions struct {
	phase                        time.Duration // of the paced writes; the other durations follow from it
	turns, objects               int
	gateways, subscribers, users int // with watchers that see nothing
}

func (p *planeOptions) register(f *flag.FlagSet) {
	p.turns = 1
	f.DurationVar(&p.phase, "phase", 10*time.Second, "control-plane: duration of the paced writes; the highest rate takes twice as long, each kind of list 0.3 times as long, and the warm-up and a quiet row half")
	f.IntVar(&p.objects, "objects", 10_000, "control-plane: number of objects")
	f.IntVar(&p.gateways, "gateways", 20, "control-plane: gateways with a quiet watcher")
	f.IntVar(&p.subscribers, "subscribers", 1000, "control-plane: Go clients with their own client key and a quiet watch")
	f.IntVar(&p.users, "users", 100, "control-plane: users of one gateway with a quiet watch")
}

func (p *planeOptions) check() error {
	switch {
	case p.phase < 100*time.Millisecond:
		return errors.New("-phase must be at least 100ms")
	case p.objects < planeCallers:
		return fmt.Errorf("-objects must be at least %d, the number of callers", planeCallers)
	case min(p.gateways, p.subscribers, p.users) < 1:
		return errors.New("-gateways, -subscribers and -users must be positive")
	}
	return nil
}

// planeTrial is one system under the load of a control plane, such as that of Kubernetes.
type planeTrial struct {
	system      string
	start       func() (*planeSystem, error)
	paced, peak planePhase
	lists       [2]planeLists // whole, and in pages
}

func (t *planeTrial) name() string { return "plane/" + t.system }

// planeSystem is a running cluster with one connection to each of three etcd members or gateways.
type planeSystem struct {
	*system             // all servers
	nodes       *system // those that hold the data
	connections []*clientv3.Client
	quiet       *quietWatchers // nil if there are none
}

// controlPlane measures conditional writes of large objects beside watchers and compactions,
// and then what watchers cost that see nothing.
func controlPlane(ctx context.Context, o options, l *lab) (*report, error) {
	trials := []*planeTrial{{system: "etcd", start: func() (*planeSystem, error) { return l.startPlaneEtcd(ctx) }}}
	for _, v := range o.variants() {
		trials = append(trials,
			&planeTrial{system: v.name, start: func() (*planeSystem, error) { return l.startPlaneTagma(ctx, v, 0) }},
			&planeTrial{system: fmt.Sprintf("%s with %d more gateways", v.name, o.plane.gateways),
				start: func() (*planeSystem, error) { return l.startPlaneTagma(ctx, v, o.plane.gateways) }})
	}
	measured, err := takeTurns(l, o.only, o.plane.turns, trials, func(t *planeTrial) error { return t.run(ctx, o) })
	if err != nil {
		return nil, err
	}
	r := &report{xLabel: "percentile", yLabel: "ms from a write to its event, at 100 writes a second"}
	reportPlane(r, trials[0], measured)
	return r, reportQuietWatchers(ctx, o, l, r)
}

func (l *lab) startPlaneEtcd(ctx context.Context) (*planeSystem, error) {
	s := &system{name: "etcd", dir: l.newDir()}
	endpoints, err := l.launchEtcd(s, planeConnections)
	if err != nil {
		return nil, err
	}
	p := &planeSystem{system: s, nodes: s}
	return p, p.connect(ctx, l, endpoints)
}

func (l *lab) startPlaneTagma(ctx context.Context, v variant, quietGateways int) (*planeSystem, error) {
	s, err := l.startTagma(ctx, v, groupSize)
	if err != nil {
		return nil, err
	}
	p := &planeSystem{system: s, nodes: s.nodesOnly()}
	endpoints := make([]string, planeConnections)
	for i := range endpoints {
		if endpoints[i], err = l.launchGateway(s); err != nil {
			return nil, err
		}
	}
	if quietGateways > 0 {
		p.quiet = l.newQuietWatchers(ctx, s)
		if err := errors.Join(p.quiet.addGateways(quietGateways), p.quiet.verify()); err != nil {
			return nil, err
		}
	}
	return p, p.connect(ctx, l, endpoints)
}

func (p *planeSystem) connect(ctx context.Context, l *lab, endpoints []string) error {
	for _, endpoint := range endpoints {
		c, err := l.dialEtcd(endpoint)
		if err != nil {
			return err
		}
		p.connections = append(p.connections, c)
		if err := await(ctx, func(ctx context.Context) error {
			_, err := c.Get(ctx, objectPrefix)
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// run adds one turn on a new cluster.
func (t *planeTrial) run(ctx context.Context, o options) (err error) {
	s, err := t.start()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx) // ends the watches
	defer cancel()
	stop := repeat(ctx, o.compact, trailingCompaction(ctx, s.connections[0]))
	defer func() { err = errors.Join(err, stop()) }()
	load, err := startPlaneLoad(ctx, s.connections, o.plane.objects)
	if err != nil {
		return err
	}
	// A node saves the objects seconds after their creation, which would count towards the first writes.
	if err := errors.Join(load.write(ctx, newSchedule(pacedRate, o.plane.phase/2), &sample{}), load.collectEvents(ctx, &sample{})); err != nil {
		return err
	}
	if err := t.paced.measure(ctx, o, s, load, newSchedule(pacedRate, o.plane.phase), t.name()+"/paced"); err != nil {
		return err
	}
	if err := t.peak.measure(ctx, o, s, load, newSchedule(math.Inf(1), 2*o.plane.phase), t.name()+"/peak"); err != nil {
		return err
	}
	for i, limit := range []int64{0, listPage} {
		if err := t.lists[i].measure(ctx, o, s, limit, t.name()+[]string{"/list-whole", "/list-pages"}[i]); err != nil {
			return err
		}
	}
	if s.quiet != nil {
		return s.quiet.verify()
	}
	return nil
}

// trailingCompaction returns a function that compacts to the revision of its previous call.
func trailingCompaction(ctx context.Context, c *clientv3.Client) func() error {
	previous, compacted := int64(0), int64(1)
	return func() error {
		now, err := c.Get(ctx, objectPrefix)
		if err != nil {
			return err
		}
		if previous > compacted {
			_, err = c.Compact(ctx, previous)
			compacted = previous
		}
		previous = now.Header.Revision
		return err
	}
}

// planePhase accumulates the turns of one phase of writes.
type planePhase struct {
	writes sample // with the CPU time and memory of all servers
	events sample // from the start of a write to its event, at each watcher
	nodes  work
	loop   loopLockShare
}

// measure adds a turn. Its CPU time includes the events that arrive after the last write.
func (p *planePhase) measure(ctx context.Context, o options, s *planeSystem, load *planeLoad, when *schedule, name string) error {
	servers, nodes := s.meterWork(), s.nodes.meterWork()
	stop := p.writes.trackMemory(ctx, s.system)
	profiled := make(chan error, 1)
	go func() { profiled <- p.loop.measure(ctx, o, s.system, when.length, name) }()
	err := load.write(ctx, when, &p.writes)
	if err == nil {
		err = load.collectEvents(ctx, &p.events)
	}
	return errors.Join(err, servers(&p.writes.work), nodes(&p.nodes), stop(), <-profiled)
}

func (p *planePhase) figures() []float64 {
	nodeMicros := 1e6 * p.nodes.cpuSeconds / float64(len(p.writes.latencies))
	return []float64{p.writes.rate(), p.writes.percentileMillis(50), p.writes.percentileMillis(99), p.events.percentileMillis(50), p.events.percentileMillis(99),
		p.writes.cpuMicros(), nodeMicros, nodeMicros * p.loop.share(), p.writes.busiestMicros(), p.writes.writtenKiB(), p.writes.residentMiB}
}

// planeLists accumulates the turns of one kind of list.
type planeLists struct {
	lists sample
	loop  loopLockShare
}

// measure adds a turn. The connections, one after the other, repeat the list so that the profiles have enough samples.
func (p *planeLists) measure(ctx context.Context, o options, s *planeSystem, limit int64, name string) (err error) {
	each := o.plane.phase / 10
	stop := p.lists.trackMemory(ctx, s.system)
	profiled := make(chan error, 1)
	go func() { profiled <- p.loop.measure(ctx, o, s.system, planeConnections*each, name) }()
	for _, c := range s.connections {
		if err == nil {
			err = p.lists.measure(s.system, 1, each, func(int) error { return listObjects(ctx, c, limit, o.plane.objects) })
		}
	}
	return errors.Join(err, stop(), <-profiled)
}

func (p *planeLists) figures() []float64 {
	return []float64{p.lists.percentileMillis(50), p.lists.cpuMicros() / 1000, p.lists.busiestMicros() / 1000, 100 * p.loop.share(), p.lists.residentMiB}
}

func reportPlane(r *report, etcd *planeTrial, measured []*planeTrial) {
	if len(measured) == 0 {
		return
	}
	rows := func(phase string, figures func(*planeTrial) []float64) {
		for _, t := range measured {
			own := figures(t)
			r.row([]string{phase, t.system}, own...)
			if t != etcd && measured[0] == etcd {
				for i, base := range figures(etcd) {
					own[i] /= base
				}
				r.row([]string{phase, t.system + ", × etcd"}, own...)
			}
		}
	}
	r.table("Writes", "System", "Writes/s", "Write p50 ms", "Write p99 ms", "Event p50 ms", "Event p99 ms",
		"Server CPU µs/write", "Of that in nodes", "Of that under the loop lock", "Busiest server", "KiB written/write", "Peak MiB")
	rows("100 a second", func(t *planeTrial) []float64 { return t.paced.figures() })
	rows("highest rate", func(t *planeTrial) []float64 { return t.peak.figures() })
	r.table("List", "System", "Median ms", "Server CPU ms/list", "Busiest server", "% of node CPU under the loop lock", "Peak MiB")
	rows("whole", func(t *planeTrial) []float64 { return t.lists[0].figures() })
	rows("pages of 500", func(t *planeTrial) []float64 { return t.lists[1].figures() })
	for _, t := range measured {
		for percentile := 1.0; percentile < 100; percentile++ {
			r.point(t.system, percentile, t.paced.events.percentileMillis(percentile))
		}
	}
}

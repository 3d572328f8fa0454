package fleet

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// Process is the hosts of one process. Its methods have the form that net/rpc requires.
// Calls may overlap, except with Start, Arrive, Connect and Stop.
type Process struct {
	hosts []*host              // in the order of their start
	stops []context.CancelFunc // of the same hosts
}

// None is the argument or the result of a method that has none.
type None struct{}

// Start starts more hosts, all at once, and returns when their clients are open.
func (p *Process) Start(hosts []Access, _ *None) error { return p.add(hosts, len(hosts), startHost) }

// Arrive is Start, but opens only as many clients at a time as there are CPUs. Opening a thousand can take
// longer than a TTL, and the first hosts' renewals would wait in Go's scheduler behind all the others.
func (p *Process) Arrive(hosts []Access, _ *None) error {
	return p.add(hosts, runtime.GOMAXPROCS(0), startHost)
}

func startHost(ctx context.Context, h *host) error {
	go h.run(ctx)
	return nil
}

// Connection names hosts that take no lease and watch nothing.
type Connection struct {
	Hosts []Access
	Limit time.Duration
}

// Connect adds such hosts, and returns when each has had an answer.
func (p *Process) Connect(c Connection, _ *None) error {
	return p.add(c.Hosts, len(c.Hosts), func(ctx context.Context, h *host) error {
		ctx, cancel := context.WithTimeout(ctx, c.Limit)
		defer cancel()
		return h.retry(ctx, func(ctx context.Context) error {
			_, _, err := sharedVersion(ctx, h.store)
			return err
		})
	})
}

func (p *Process) add(hosts []Access, atOnce int, begin func(context.Context, *host) error) error {
	var group errgroup.Group
	group.SetLimit(atOnce)
	for _, a := range hosts {
		h := &host{state: State{Name: a.Name}}
		ctx, stop := context.WithCancel(context.Background())
		p.hosts, p.stops = append(p.hosts, h), append(p.stops, stop)
		group.Go(func() (err error) {
			if h.store, err = a.open(); err != nil {
				return err
			}
			context.AfterFunc(ctx, h.store.close)
			return begin(ctx, h)
		})
	}
	return group.Wait()
}

// Stop ends all hosts.
func (p *Process) Stop(None, *None) error {
	for _, stop := range p.stops {
		stop()
	}
	p.hosts, p.stops = nil, nil
	return nil
}

// States returns the state of each host, in the order of their start.
func (p *Process) States(_ None, states *[]State) error {
	for _, h := range p.hosts {
		*states = append(*states, h.snapshot())
	}
	return nil
}

// Change has the first host change the shared prefix within a time limit, and returns the new version.
// A put whose outcome is unknown is repeated, so the version may rise by more than one.
func (p *Process) Change(limit time.Duration, version *int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	h := p.hosts[0]
	if err := h.retry(ctx, func(ctx context.Context) error { return h.store.put(ctx, sharedKey, randomValue(), 0) }); err != nil {
		return err
	}
	return h.retry(ctx, func(ctx context.Context) (err error) {
		*version, _, err = sharedVersion(ctx, h.store)
		return err
	})
}

// Leases has the first host read, within a time limit, which lease holds the key of each host.
func (p *Process) Leases(limit time.Duration, byName *map[string]int64) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	h := p.hosts[0]
	return h.retry(ctx, func(ctx context.Context) error {
		entries, _, err := h.store.list(ctx, hostPrefix)
		for _, e := range entries {
			(*byName)[strings.TrimPrefix(e.key, hostPrefix)] = e.lease
		}
		return err
	})
}

// Load is a turn in which each host repeats one request. Gets need an earlier turn of puts.
type Load struct {
	Put      bool
	Duration time.Duration
}

// Outcome is the result of a Load.
type Outcome struct {
	Latencies []time.Duration // of the requests that succeeded
	Failures  int
}

// Request runs a Load. It fails only if no request succeeds.
func (p *Process) Request(load Load, out *Outcome) (failure error) {
	var callers sync.WaitGroup
	var mu sync.Mutex
	end := time.Now().Add(load.Duration)
	for _, h := range p.hosts {
		callers.Go(func() {
			for more := true; more; more = time.Now().Before(end) {
				began := time.Now()
				err := h.request(context.Background(), load.Put)
				took := time.Since(began)
				mu.Lock()
				if err == nil {
					out.Latencies = append(out.Latencies, took)
				} else {
					out.Failures, failure = out.Failures+1, err
				}
				mu.Unlock()
				if err != nil {
					time.Sleep(minPause)
				}
			}
		})
	}
	callers.Wait()
	if len(out.Latencies) > 0 {
		return nil
	}
	return errors.Join(errors.New("no request succeeded"), failure)
}

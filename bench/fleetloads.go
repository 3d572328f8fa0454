package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tagma-db/tagma/bench/fleet"
)

// fleetLoad is a turn in which each host has one request in flight.
type fleetLoad struct {
	name     string
	failures int
	sample
	cost fleetCost
}

// runLoads measures puts and then gets, each after a warm-up.
func (f *fleetRun) runLoads(ctx context.Context) error {
	hosts := f.fleet[0] // this phase has one process
	if err := hosts.connect(f.accesses(0, f.hosts), f.o.fleet.wait); err != nil {
		return err
	}
	for _, name := range []string{"put", "get"} {
		if _, err := call[fleet.Outcome](hosts, "Request", fleet.Load{Put: name == "put", Duration: f.o.turn / 5}); err != nil {
			return err
		}
		stopProfile := f.servers.startProfile(ctx, f.o, f.name()+"/"+name)
		began, meter := time.Now(), f.servers.meter(f.fleet)
		out, failure := call[fleet.Outcome](hosts, "Request", fleet.Load{Put: name == "put", Duration: f.o.turn})
		seconds := time.Since(began).Seconds()
		cost, err := meter()
		if err := errors.Join(failure, err, stopProfile()); err != nil {
			return err
		}
		f.loads = append(f.loads, fleetLoad{name, out.Failures, sample{latencies: out.Latencies, seconds: seconds, work: cost.work}, cost})
		if out.Failures > 0 {
			f.failures = append(f.failures, fmt.Errorf("%d %ss failed", out.Failures, name))
		}
		if f.o.profile {
			if err := f.servers.saveDiagnostics(ctx, f.o, f.name()+"/"+name); err != nil {
				return err
			}
		}
	}
	return nil
}

func reportFleetLoads(r *report, trials []*fleetTrial) {
	etcd, first := map[string]float64{}, true
	for _, t := range trials {
		for _, x := range t.loads {
			if first {
				r.table("Request", "Hosts", "Variant", "System", "Failed", "Ops/s", "× etcd", "p50 ms", "p99 ms",
					"Server CPU µs/op", "Busiest server", "Hosts' CPU µs/op", "Memory MiB", "KiB written/op")
				first = false
			}
			if t.system == "etcd" {
				etcd[x.name] = x.rate()
			}
			ops := float64(len(x.latencies))
			r.row([]string{x.name, fmt.Sprint(t.hosts), string(t.variant), t.system, fmt.Sprint(x.failures)},
				x.rate(), ratio(x.rate(), etcd[x.name]), x.percentileMillis(50), x.percentileMillis(99),
				x.cpuMicros(), x.busiestMicros(), 1e6*x.cost.agentSeconds/ops, x.cost.residentMiB, x.writtenKiB())
		}
	}
}

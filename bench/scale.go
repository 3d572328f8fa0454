package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"
)

const (
	callersPerNode = 64
	keysPerNode    = hotKeys / groupSize
	maxNodes       = 256
)

// scaleTrial is one system at one size.
type scaleTrial struct {
	sample
	variant variant
	nodes   int
}

func (t *scaleTrial) name() string { return fmt.Sprintf("scale/%d/%s", t.nodes, t.variant.name) }

// capacity is the rate at which the busiest node would use one core fully.
func (t *scaleTrial) capacity() float64 { return 1e6 / t.busiestMicros() }

// scale measures how the capacity of one table grows with the cluster. All nodes share this machine's cores,
// so the rate itself cannot grow, and the busiest node's CPU time stands in for it.
//
// That time depends on a node's share of the cores: checkpoints and timers follow the clock, so a node that gets
// a sixteenth of a core pays for them sixteen times as often for each put. Smaller clusters therefore run side by side,
// as many as have the nodes of the largest. Every node then has the same share, callers, keys and puts at each size.
func scale(ctx context.Context, o options, l *lab) (*report, error) {
	var trials []*scaleTrial
	for _, nodes := range o.nodes {
		for _, v := range o.variants() {
			trials = append(trials, &scaleTrial{variant: v, nodes: nodes})
		}
	}
	measured, err := takeTurns(l, o.only, o.turns, trials, func(t *scaleTrial) error { return t.run(ctx, o, l) })
	if err != nil {
		return nil, err
	}
	r := &report{xLabel: "nodes", yLabel: "puts per CPU second of the busiest node"}
	r.table("Nodes", "Callers", "System", "Puts/s", "Server CPU µs/put", "Busiest server", "Capacity, puts/s", "× first size", "p50 ms", "p99 ms", "MiB per server")
	first := map[string]*scaleTrial{} // by system
	for _, t := range measured {
		name := t.variant.name
		first[name] = cmp.Or(first[name], t)
		r.row([]string{fmt.Sprint(t.nodes), fmt.Sprint(callersPerNode * t.nodes), name}, t.rate(), t.cpuMicros(), t.busiestMicros(),
			t.capacity(), t.capacity()/first[name].capacity(), t.percentileMillis(50), t.percentileMillis(99), t.serverMiB)
		r.point(name, float64(t.nodes), t.capacity())
	}
	return r, nil
}

// start runs so many clusters, whose groups have equal shares of a table.
// A move of a shard mostly waits, so the clusters make theirs side by side.
func (t *scaleTrial) start(ctx context.Context, o options, l *lab, count int) (_ []tableCluster, err error) {
	clusters, tables := make([]tableCluster, count), make([][]tableAdmin, count)
	for i := range clusters {
		if clusters[i], err = l.startGroups(ctx, t.variant, t.nodes); err != nil {
			return nil, err
		}
		shards := clusters[i].shards(o.shards[0])
		if o.allGroups {
			shards = len(clusters[i].groups)
		}
		if tables[i], err = l.createTables(ctx, clusters[i], shards); err != nil {
			return nil, err
		}
	}
	return clusters, parallel(count, func(i int) error { return clusters[i].spread(ctx, tables[i]) })
}

// run adds one turn of each of several new clusters. It writes every key first.
func (t *scaleTrial) run(ctx context.Context, o options, l *lab) error {
	clusters, err := t.start(ctx, o, l, slices.Max(o.nodes)/t.nodes)
	if err != nil {
		return err
	}
	callers, keys := callersPerNode*t.nodes, keysPerNode*t.nodes
	if err := parallel(len(clusters), func(i int) error { return fillKeys(ctx, clusters[i].system, callers, keys) }); err != nil {
		return err
	}
	stopProfile, turns := clusters[0].startProfile(ctx, o, t.name()), make([]sample, len(clusters))
	var left atomic.Int64 // puts of all clusters, so that they end together
	left.Store(int64(len(clusters) * callers * o.puts))
	err = parallel(len(clusters), func(i int) error {
		return turns[i].measureWhile(clusters[i].system, callers, func(time.Duration) bool { return left.Add(-1) > 0 }, func(caller int) error {
			return clusters[i].store.put(ctx, caller, pairOf(rand.IntN(keys), rand.Uint64()))
		})
	})
	for _, turn := range turns {
		t.merge(turn)
	}
	return errors.Join(err, stopProfile())
}

package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"os/exec"
	"slices"
	"strings"
	"time"
)

const (
	etcdToolPackage = "go.etcd.io/etcd/v3/tools/benchmark"
	toolClients     = " --conns 16 --clients 128"
	toolRangeKey    = "present"
	minToolRequests = 100 // the tool prints no p99 for fewer
	maxToolSize     = 1000
)

// toolOptions size the etcd-benchmark workload.
type toolOptions struct {
	size  float64 // multiplies the number of requests
	turns int
}

func (t *toolOptions) register(f *flag.FlagSet) {
	t.turns = 1
	f.Float64Var(&t.size, "size", 1, "etcd-benchmark: `factor` for the number of requests in each row")
}

func (t *toolOptions) check() error {
	if t.size > 0 && t.size <= maxToolSize {
		return nil
	}
	return fmt.Errorf("-size must be positive and at most %d", maxToolSize)
}

// toolLoad is one command of etcd's benchmark tool.
type toolLoad struct {
	name     string
	prepare  string     // a command that runs first and is not measured, if any
	command  string     // with %d for the number of requests
	requests int        // at -size 1
	parts    []toolPart // in the order of the command's summaries
}

// toolPart describes one summary of a command.
type toolPart struct {
	name     string
	rateOnly bool // its latencies measure only the tool itself
}

var toolLoads = []toolLoad{
	{name: "put-256", requests: 25_000, parts: []toolPart{{name: "puts"}},
		command: "put --total %d --val-size 256 --key-space-size 10000" + toolClients},
	{name: "put-8k", requests: 8000, parts: []toolPart{{name: "puts"}},
		command: "put --total %d --val-size 8192 --key-space-size 10000" + toolClients},
	{name: "range", requests: 50_000, parts: []toolPart{{name: "reads"}},
		command: "range " + toolRangeKey + " --total %d" + toolClients},
	{name: "txn-mixed", requests: 6000, parts: []toolPart{{name: "reads"}, {name: "writes"}},
		prepare: "put --total 10000 --val-size 256 --key-space-size 10000 --sequential-keys" + toolClients,
		command: "txn-mixed --total %d --val-size 256 --key-space-size 10000 --limit 10" + toolClients},
	{name: "stm", requests: 10_000, parts: []toolPart{{name: "transactions"}},
		command: "stm --total %d --val-size 256 --keys 10000 --keys-per-txn 2" + toolClients},
	{name: "lease-keepalive", requests: 40_000, parts: []toolPart{{name: "renewals"}},
		command: "lease-keepalive --total %d" + toolClients},
	{name: "watch", requests: 10_000, parts: []toolPart{{name: "creations"}, {name: "events", rateOnly: true}},
		command: "watch --put-total %d --streams 10 --watch-per-stream 100 --watched-key-total 100 --key-space-size 100 --sequential-keys" + toolClients},
	{name: "watch-latency", requests: 800, parts: []toolPart{{name: "puts"}, {name: "events"}},
		command: "watch-latency --put-total %d --put-rate 100 --streams 10 --watchers-per-stream 10"},
}

// toolTrial is one system under one load.
type toolTrial struct {
	load   toolLoad
	system string
	start  func() (*system, error)
	turns  [][]toolSummary // by turn and part

	work     work // of the servers during the measured commands
	requests int  // of those commands
}

func (t *toolTrial) name() string { return t.load.name + "/" + t.system }

// etcdBenchmark runs etcd's own benchmark tool against etcd's leader and against a Tagma gateway.
func etcdBenchmark(ctx context.Context, o options, l *lab) (*report, error) {
	r := &report{xLabel: "load, in the order of the table", yLabel: "requests per second"}
	r.table("Load", "Operations", "System", "Per second", "× etcd", "p50 ms", "× etcd", "p99 ms", "× etcd", "Busiest server CPU µs/request", "× etcd")
	for i, load := range toolLoads {
		trials := []*toolTrial{{load: load, system: "etcd", start: func() (*system, error) { return l.startEtcd(ctx, 3) }}}
		for _, v := range o.variants() {
			trials = append(trials, &toolTrial{load: load, system: v.name, start: func() (*system, error) { return l.startBehindGateway(ctx, v) }})
		}
		measured, err := takeTurns(l, o.only, o.tool.turns, trials, func(t *toolTrial) error { return t.run(ctx, o, l) })
		if err != nil {
			return nil, err
		}
		for part, p := range load.parts {
			for _, t := range measured {
				own, etcd := t.mean(part), trials[0].mean(part)
				r.row([]string{load.name, p.name, t.system}, own.rate, ratio(own.rate, etcd.rate),
					own.p50Millis, ratio(own.p50Millis, etcd.p50Millis), own.p99Millis, ratio(own.p99Millis, etcd.p99Millis),
					t.busiestMicros(), ratio(t.busiestMicros(), trials[0].busiestMicros()))
			}
		}
		for _, t := range measured {
			r.point(t.system, float64(i+1), t.mean(0).rate)
		}
	}
	return r, nil
}

// ratio is NaN, which a report leaves blank, if the base is zero.
func ratio(figure, base float64) float64 {
	if base == 0 {
		return math.NaN()
	}
	return figure / base
}

// mean averages one part over the turns. Without a turn, its figures are NaN.
func (t *toolTrial) mean(part int) toolSummary {
	var rate, p50, p99 float64
	for _, turn := range t.turns {
		rate, p50, p99 = rate+turn[part].rate, p50+turn[part].p50Millis, p99+turn[part].p99Millis
	}
	if t.load.parts[part].rateOnly {
		p50, p99 = math.NaN(), math.NaN()
	}
	n := float64(len(t.turns))
	return toolSummary{rate / n, p50 / n, p99 / n}
}

// busiestMicros is the busiest server's CPU time for one request of the command. Its parts run
// in one process, so they share this figure. Without a turn, it is NaN.
func (t *toolTrial) busiestMicros() float64 {
	return ratio(1e6*t.work.busiestSeconds, float64(t.requests))
}

// run adds one turn on a new cluster.
func (t *toolTrial) run(ctx context.Context, o options, l *lab) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(max(o.tool.size, 1)*float64(patience))) // the tool has no timeout
	defer cancel()
	s, err := t.start()
	if err != nil {
		return err
	}
	if err := s.store.put(ctx, 0, pair{[]byte(toolRangeKey), randomObject()[:256]}); err != nil { // also waits until the endpoint serves
		return err
	}
	if t.load.prepare != "" {
		if _, err := l.runTool(ctx, s, t.load.prepare, 1); err != nil {
			return err
		}
	}
	requests := max(int(o.tool.size*float64(t.load.requests)), minToolRequests)
	stop, addWork := s.startProfile(ctx, o, t.name()), s.meterWork()
	summaries, err := l.runTool(ctx, s, fmt.Sprintf(t.load.command, requests), len(t.load.parts))
	t.turns, t.requests = append(t.turns, summaries), t.requests+requests
	return errors.Join(err, addWork(&t.work), stop())
}

// runTool runs a command of etcd's benchmark tool, which must print that many summaries and no errors.
func (l *lab) runTool(ctx context.Context, s *system, command string, summaries int) ([]toolSummary, error) {
	cmd := exec.CommandContext(ctx, l.toolBinary, slices.Concat(strings.Fields(command), []string{"--precise", "--endpoints", s.endpoint})...)
	var progress bytes.Buffer
	cmd.Stderr = &progress
	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("benchmark %s: %w\n%s", command, cmp.Or(ctx.Err(), err), progress.Bytes()[max(0, progress.Len()-2000):])
	}
	return parseToolOutput(string(output), summaries)
}

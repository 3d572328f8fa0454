package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/tagma-db/tagma/internal/lab/netns"
)

const (
	serverHosts, clientHosts = 4, 4
	maxLinkValue             = 1_500_000
)

// linkTargets are Tagma's throughput targets against etcd, by the number of client hosts.
// They are for values of 64 KiB at 100 Mbit/s, where the links allow 0.5 and 2.
var linkTargets = map[int]float64{1: 0.45, clientHosts: 1.6}

// remote is a system on the server hosts, and how each client host reaches it.
type remote struct {
	*system
	copies int // of each value
	access [clientHosts]access
}

// links measures puts on hosts whose links are limited. All systems use the same hosts.
func links(ctx context.Context, o options, l *lab) (r *report, err error) {
	if l.network, err = netns.New(serverHosts + clientHosts); err != nil {
		return nil, err
	}
	for i := 0; i < serverHosts && o.cpus > 0; i++ {
		if err := l.network.Hosts[i].LimitCPU(o.cpus); err != nil {
			return nil, err
		}
	}
	if err := l.network.SetRate(o.mbit); err != nil {
		return nil, err
	}
	systems, err := l.startRemotes(ctx, o)
	if err != nil {
		return nil, err
	}
	r = &report{xLabel: "client hosts", yLabel: "puts per second"}
	r.line(fmt.Sprintf("Puts of %d bytes from %d callers, on links of %d Mbit/s", o.value, o.callers, o.mbit))
	r.table("Client hosts", "System", "Puts/s", "× etcd", "Target", "p50 ms", "p99 ms", "Busiest server CPU µs/put", "Bytes sent per copy stored")
	for _, hosts := range []int{1, clientHosts} {
		if err := l.compareRemotes(ctx, o, systems, hosts, r); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// startRemotes returns etcd first. Each client host has its own key and gateway for Tagma.
func (l *lab) startRemotes(ctx context.Context, o options) ([]*remote, error) {
	etcd := &remote{system: &system{name: "etcd", dir: l.newDir()}, copies: 3}
	members, err := l.launchEtcd(etcd.system, etcd.copies)
	if err != nil {
		return nil, err
	}
	for i := range etcd.access {
		etcd.access[i].Members = members
	}
	systems := []*remote{etcd}
	for i, v := range o.variants() {
		direct := &remote{system: l.newTagma(v), copies: serverHosts}
		if err := l.launchTagma(ctx, direct.system, v, serverHosts, "--clients", fmt.Sprint(clientHosts)); err != nil {
			return nil, err
		}
		via := &remote{system: &system{name: direct.name + " via gateway", servers: slices.Clone(direct.servers)}, copies: serverHosts}
		// The gateways follow the nodes, so they start on the client hosts.
		gateway := fmt.Sprint("127.0.0.1:", 2379+i)
		for host := range clientHosts {
			dir := clientDir(direct.dir, host)
			direct.access[host].ClientDir, via.access[host].Gateway = dir, gateway
			if err := l.start(via.system, v.binary, "gateway", "--dir", dir, "--listen", gateway); err != nil {
				return nil, err
			}
		}
		systems = append(systems, direct, via)
	}
	return systems, nil
}

func (l *lab) compareRemotes(ctx context.Context, o options, systems []*remote, hosts int, r *report) error {
	samples, sent := make([]sample, len(systems)), make([]int64, len(systems))
	for range o.turns {
		for i, s := range systems {
			if !o.only.MatchString(fmt.Sprintf("links/%d/%s", hosts, s.name)) {
				continue
			}
			bytes, err := l.remoteTurn(ctx, o, s, hosts, &samples[i])
			if err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			sent[i] += bytes
		}
	}
	for i, x := range samples {
		if len(x.latencies) == 0 {
			continue
		}
		target := math.NaN()
		if i > 0 && o.mbit == 100 && o.value == 64<<10 {
			target = linkTargets[hosts]
		}
		r.row([]string{fmt.Sprint(hosts), systems[i].name}, x.rate(), x.rate()/samples[0].rate(), target,
			x.percentileMillis(50), x.percentileMillis(99), x.busiestMicros(), float64(sent[i])/float64(len(x.latencies)*o.value*systems[i].copies))
		r.point(systems[i].name, float64(hosts), x.rate())
	}
	return nil
}

// remoteTurn loads a system from some client hosts, and returns the bytes that all hosts sent.
func (l *lab) remoteTurn(ctx context.Context, o options, s *remote, hosts int, into *sample) (int64, error) {
	clients := make([]*linkClient, hosts)
	for i := range clients {
		job := linkJob{Access: s.access[i], Callers: o.callers / hosts, Value: o.value, Duration: o.turn}
		c, err := startLinkClient(ctx, l.network.Hosts[serverHosts+i], job)
		if err != nil {
			return 0, err
		}
		defer c.close()
		clients[i] = c
	}
	before, err := l.network.Sent()
	if err != nil {
		return 0, err
	}
	results, addWork := make([]linkResult, hosts), s.meterWork()
	if err := parallel(hosts, func(i int) error { return clients[i].run(&results[i]) }); err != nil {
		return 0, err
	}
	var seconds float64
	for _, result := range results {
		into.latencies, seconds = append(into.latencies, result.Latencies...), max(seconds, result.Seconds)
	}
	into.seconds += seconds
	after, err := l.network.Sent()
	return after - before, errors.Join(err, addWork(&into.work))
}

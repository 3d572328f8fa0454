package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
)

// reportFleet prints a row for each phase. Ratios are to etcd without TLS, with as many hosts in the same phase.
func reportFleet(r *report, trials []*fleetTrial) {
	etcd, first := map[string]fleetPhase{}, true
	for _, t := range trials {
		for _, p := range t.phases {
			if first {
				r.table("Hosts", "Variant", "System", "Phase", "Joined", "Leases, watches, events lost", "Seconds", "Median join s", "Last join s",
					"Slowest change s", "Server cores", "× etcd", "Busiest server", "Hosts' cores", "Memory MiB", "× etcd", "MiB written")
				first = false
			}
			key := fmt.Sprint(t.hosts, p.name)
			if t.system == "etcd" {
				etcd[key] = p
			}
			median, last, slowest := math.NaN(), math.NaN(), math.NaN()
			if n := len(p.joins); n > 0 {
				median, last = p.joins[n/2].Seconds(), p.joins[n-1].Seconds()
			}
			if p.slowest > 0 {
				slowest = p.slowest.Seconds()
			}
			cores, base := p.cpuSeconds/p.seconds, etcd[key]
			r.row([]string{fmt.Sprint(t.hosts), string(t.variant), t.system, p.name, fmt.Sprint(p.joined), fmt.Sprintf("%d, %d, %d", p.lost.Leases, p.lost.Watches, p.lost.Events)},
				p.seconds, median, last, slowest, cores, ratio(cores*base.seconds, base.cpuSeconds), p.busiestSeconds/p.seconds, p.agentSeconds/p.seconds,
				p.residentMiB, ratio(p.residentMiB, base.residentMiB), p.writtenMiB)
			for i, took := range p.joins {
				r.point(t.name()+"/"+p.name, took.Seconds(), float64(i+1))
			}
		}
	}
}

var numbers = regexp.MustCompile(`\d+`)

// summarise lists the most frequent messages, one on each line. Those that differ only in numbers count as one.
func summarise(messages []string) (text string) {
	const most = 4
	kinds := map[string][]string{}
	for _, message := range messages {
		kind := numbers.ReplaceAllString(message, "")
		kinds[kind] = append(kinds[kind], cmp.Or(message, "no error yet"))
	}
	sorted := slices.SortedFunc(maps.Values(kinds), func(a, b []string) int { return cmp.Or(len(b)-len(a), cmp.Compare(a[0], b[0])) })
	for _, kind := range sorted[:min(len(sorted), most)] {
		text += fmt.Sprintf("\n  - %d × %s", len(kind), kind[0])
	}
	return text
}

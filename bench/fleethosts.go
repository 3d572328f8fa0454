package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/bench/fleet"
	"github.com/tagma-db/tagma/internal/base/async"
)

// hostProcesses are the processes over which some hosts are spread evenly.
type hostProcesses []*agents

// startHostProcesses starts processes without hosts yet. With -profile, each saves its CPU profile under the name and its number.
func (l *lab) startHostProcesses(ctx context.Context, o options, program, name string, count int) (hostProcesses, error) {
	processes := make(hostProcesses, count)
	for i := range processes {
		args := []string{"nice", "-n", fmt.Sprint(o.fleet.nice), program}
		if o.profile {
			args = append(args, o.outFile(fmt.Sprintf("%s-%d.pprof", name, i)))
		}
		var err error
		if processes[i], err = l.startAgents(ctx, args...); err != nil {
			return nil, err
		}
	}
	return processes, nil
}

func (h hostProcesses) start(hosts []fleet.Access) error  { return h.spread("Start", hosts) }
func (h hostProcesses) arrive(hosts []fleet.Access) error { return h.spread("Arrive", hosts) }

// spread calls a method of all processes at once, each with its share of the hosts.
func (h hostProcesses) spread(method string, hosts []fleet.Access) error {
	return parallel(len(h), func(i int) error {
		_, err := call[fleet.None](h[i], method, hosts[i*len(hosts)/len(h):(i+1)*len(hosts)/len(h)])
		return err
	})
}

func (h hostProcesses) stop() error {
	return parallel(len(h), func(i int) error {
		_, err := call[fleet.None](h[i], "Stop", fleet.None{})
		return err
	})
}

// states returns the hosts' states, in the order in which start was given the hosts.
func (h hostProcesses) states() ([]fleet.State, error) {
	parts := make([][]fleet.State, len(h))
	err := parallel(len(h), func(i int) (err error) {
		parts[i], err = call[[]fleet.State](h[i], "States", fleet.None{})
		return err
	})
	return slices.Concat(parts...), err
}

func (h hostProcesses) cpuSeconds() (sum float64, _ error) {
	for _, process := range h {
		c, err := costOf(process.cmd.Process.Pid)
		if err != nil {
			return 0, err
		}
		sum += c.cpuSeconds
	}
	return sum, nil
}

const pollInterval = 200 * time.Millisecond

// await returns the hosts' states once all are as wanted, or after a time limit.
func (h hostProcesses) await(ctx context.Context, limit time.Duration, wanted func(fleet.State) bool) ([]fleet.State, error) {
	for end := time.Now().Add(limit); ; {
		states, err := h.states()
		if err != nil || countHosts(states, wanted) == len(states) || time.Now().After(end) {
			return states, err
		}
		if !async.Sleep(ctx, pollInterval) {
			return nil, ctx.Err()
		}
	}
}

func countHosts(states []fleet.State, wanted func(fleet.State) bool) (n int) {
	for _, s := range states {
		if wanted(s) {
			n++
		}
	}
	return n
}

package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/tagma-db/tagma/bench/fleet"
)

// fleetCluster is what differs between etcd and Tagma when a fleet's servers fail.
type fleetCluster interface {
	// access returns how a client with the given key reaches the servers. Key 0 is the writer's.
	access(key int) fleet.Access
	primary(ctx context.Context) (id int, err error)
	ready(ctx context.Context, id int) error
	// replace gives the place of a server that is down to a new one, and returns its command.
	replace(ctx context.Context, id int) ([]string, error)
}

// fleetServers are the processes of a fleetCluster. They keep the costs of those that were killed.
type fleetServers struct {
	*system
	fleetCluster
	lab   *lab
	spent []cost // by server
}

// cost returns that of a server, which must be running, and of its predecessors.
func (s *fleetServers) cost(id int) (cost, error) {
	if s.servers[id].Exited() {
		return cost{}, fmt.Errorf("server %d has ended with %v", id, s.servers[id].Cmd.ProcessState)
	}
	c, err := costOf(s.servers[id].Pid())
	c.cpuSeconds, c.writtenMiB = c.cpuSeconds+s.spent[id].cpuSeconds, c.writtenMiB+s.spent[id].writtenMiB
	return c, err
}

// fleetCost is the cost of a phase.
type fleetCost struct {
	work
	residentMiB  float64 // of all servers
	agentSeconds float64
}

// meter returns a function that reports the cost since this call.
func (s *fleetServers) meter(hosts hostProcesses) func() (fleetCost, error) {
	read := func() (servers []cost, agentSeconds float64, err error) {
		agentSeconds, err = hosts.cpuSeconds()
		for id := range s.servers {
			c, failure := s.cost(id)
			servers, err = append(servers, c), errors.Join(err, failure)
		}
		return servers, agentSeconds, err
	}
	before, agentsBefore, failure := read()
	return func() (sum fleetCost, err error) {
		after, agentsAfter, err := read()
		sum.add(before, after)
		for _, c := range after {
			sum.residentMiB += c.residentMiB
		}
		sum.agentSeconds = agentsAfter - agentsBefore
		return sum, errors.Join(failure, err)
	}
}

// kill ends a server as kill -9 does, and returns its command.
func (s *fleetServers) kill(id int) (args []string, err error) {
	s.spent[id], err = s.cost(id)
	s.servers[id].Kill()
	return s.servers[id].Cmd.Args, err
}

func (s *fleetServers) revive(id int, args []string) error {
	server, err := s.lab.startOn(s.lab.loopback, args)
	if err == nil {
		s.servers[id] = server
	}
	return err
}

func (s *fleetServers) awaitReady(ctx context.Context, o options) error {
	ctx, cancel := context.WithTimeout(ctx, o.fleet.wait)
	defer cancel()
	return parallel(len(s.servers), func(id int) error {
		return await(ctx, func(ctx context.Context) error { return s.ready(ctx, id) })
	})
}

// saveDiagnostics saves the heap profile and the metrics of each Tagma node.
func (s *fleetServers) saveDiagnostics(ctx context.Context, o options, row string) error {
	return parallel(len(s.monitors), func(id int) error {
		heap, heapErr := s.monitors[id].get(ctx, "/debug/pprof/heap")
		metrics, err := s.monitors[id].get(ctx, "/metrics")
		return errors.Join(heapErr, err, saveProfile(o, row+"/heap", id, heap),
			os.WriteFile(o.outFile(fmt.Sprintf("%s-%d.metrics", row, id)), metrics, 0o644))
	})
}

// saveLogs saves the log of every server that the lab has started, in the order of their start.
func (l *lab) saveLogs(o options, row string) (err error) {
	for i, server := range l.servers {
		err = errors.Join(err, os.WriteFile(o.outFile(fmt.Sprintf("%s-%d.log", row, i)), []byte(server.Cmd.String()+"\n"+server.Log()), 0o644))
	}
	return err
}

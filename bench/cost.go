package main

import (
	"errors"

	"github.com/prometheus/procfs"
)

// cost is what a process has used so far, and the memory that it has now.
type cost struct{ cpuSeconds, writtenMiB, readMiB, residentMiB float64 }

func costOf(pid int) (cost, error) {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return cost{}, err
	}
	stat, statErr := process.Stat()
	disk, err := process.IO()
	return cost{stat.CPUTime(), float64(disk.WriteBytes) / (1 << 20), float64(disk.ReadBytes) / (1 << 20), float64(stat.ResidentMemory()) / (1 << 20)}, errors.Join(statErr, err)
}

// work is what the servers of a system have done in one or more turns. All of them share this machine's
// cores, so their sum limits the rate here. On separate hosts, the busiest one would.
type work struct {
	cpuSeconds, writtenMiB float64 // of all servers
	busiestSeconds         float64 // of the one that used the most CPU time in each turn
}

// add adds a turn, from the costs of each server before and after it.
func (w *work) add(before, after []cost) {
	var busiest float64
	for id, c := range after {
		seconds := c.cpuSeconds - before[id].cpuSeconds
		w.cpuSeconds, busiest = w.cpuSeconds+seconds, max(busiest, seconds)
		w.writtenMiB += c.writtenMiB - before[id].writtenMiB
	}
	w.busiestSeconds += busiest
}

// costs returns the cost of each server.
func (s *system) costs() (costs []cost, err error) {
	for _, server := range s.servers {
		c, failure := costOf(server.Pid())
		costs, err = append(costs, c), errors.Join(err, failure)
	}
	return costs, err
}

// meterWork returns a function that adds the servers' work since this call to a sum, as one turn.
func (s *system) meterWork() (addTo func(*work) error) {
	before, failure := s.costs()
	return func(sum *work) error {
		after, err := s.costs()
		sum.add(before, after)
		return errors.Join(failure, err)
	}
}

package live

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// cpuSplit keeps an attacker's CPU time apart from that of the cluster and its honest client.
type cpuSplit struct{ cluster, attacker unix.CPUSet }

// splitCPUs gives the attacker the last quarter of the allowed CPUs, at least one, and confines
// this process and its later children to the others. A single CPU is shared.
func splitCPUs() (*cpuSplit, error) {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return nil, fmt.Errorf("reading the CPU affinity: %w", err)
	}
	s := divide(allowed)
	return s, confine(&s.cluster)
}

func divide(allowed unix.CPUSet) *cpuSplit {
	count := allowed.Count()
	if count == 1 {
		return &cpuSplit{allowed, allowed}
	}
	s := &cpuSplit{attacker: allowed}
	for cpu := 0; s.cluster.Count() < count-max(count/4, 1); cpu++ {
		if allowed.IsSet(cpu) {
			s.cluster.Set(cpu)
			s.attacker.Clear(cpu)
		}
	}
	return s
}

// confine moves all threads of this process. It repeats that while new ones appear, because
// they inherit the affinity of a thread that may not have been moved yet.
func confine(cpus *unix.CPUSet) error {
	moved := map[string]bool{}
	for more := true; more; {
		threads, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return err
		}
		more = false
		for _, thread := range threads {
			id, err := strconv.Atoi(thread.Name())
			if err != nil || moved[thread.Name()] {
				continue
			}
			moved[thread.Name()], more = true, true
			if err := unix.SchedSetaffinity(id, cpus); err != nil && !errors.Is(err, unix.ESRCH) {
				return fmt.Errorf("setting the CPU affinity: %w", err)
			}
		}
	}
	return nil
}

// startApart starts a command on the attacker's CPUs. It inherits them from the calling thread.
func (s *cpuSplit) startApart(cmd *exec.Cmd) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := unix.SchedSetaffinity(0, &s.attacker); err != nil {
		return fmt.Errorf("setting the CPU affinity: %w", err)
	}
	err := cmd.Start()
	return errors.Join(err, unix.SchedSetaffinity(0, &s.cluster))
}

func (s *cpuSplit) String() string {
	if s.cluster == s.attacker {
		return "The attacker shares the only CPU with the cluster, so the figures include its own CPU time."
	}
	return fmt.Sprintf("CPUs: %d for the nodes and the honest client, %d for the attacker.", s.cluster.Count(), s.attacker.Count())
}

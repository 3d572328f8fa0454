package main

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"strings"
	"time"
)

const clockTicks = 100 // a second, in /proc/PID/stat: fixed on Linux

// cpuSeconds is the CPU time that processes have used so far; false if it
// cannot be read of all of them.
func cpuSeconds(pids []int) (seconds float64, ok bool) {
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0, false
		}
		_, rest, _ := strings.Cut(string(stat), ") ") // the name may hold blanks
		fields := strings.Fields(rest)
		if len(fields) < 13 {
			return 0, false
		}
		for _, field := range fields[11:13] { // utime and stime
			ticks, err := strconv.ParseFloat(field, 64)
			if err != nil {
				return 0, false
			}
			seconds += ticks / clockTicks
		}
	}
	return seconds, len(pids) > 0
}

// stopwatch measures the CPU time of this process, in seconds; where there is no
// /proc, the time on the clock times the processors at work.
func stopwatch() (read func() float64) {
	began := time.Now()
	before, ok := cpuSeconds([]int{os.Getpid()})
	return func() float64 {
		if now, still := cpuSeconds([]int{os.Getpid()}); ok && still {
			return now - before
		}
		return time.Since(began).Seconds() * float64(min(simWorkers, runtime.NumCPU()))
	}
}

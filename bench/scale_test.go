package main

import (
	"testing"
	"time"
)

// Clusters that run side by side must give the figures of one of them, not their sum.
func TestCapacityIsThatOfOneCluster(t *testing.T) {
	var trial scaleTrial
	for range 8 {
		trial.merge(sample{work: work{cpuSeconds: 2, busiestSeconds: 0.5}, latencies: make([]time.Duration, 1000), seconds: 4, serverMiB: 50})
	}
	got := [...]float64{trial.capacity(), trial.rate(), trial.cpuMicros(), trial.serverMiB}
	if want := [...]float64{2000, 250, 2000, 50}; got != want {
		t.Errorf("capacity, rate, CPU time and memory are %v, want %v", got, want)
	}
}

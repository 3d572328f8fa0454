package main

import "testing"

func TestWorkCountsTheBusiestServerOfEachTurn(t *testing.T) {
	var w work
	w.add([]cost{{cpuSeconds: 100, writtenMiB: 1}, {cpuSeconds: 1}}, []cost{{cpuSeconds: 101, writtenMiB: 3}, {cpuSeconds: 4, writtenMiB: 5}})
	w.add([]cost{{}, {}}, []cost{{cpuSeconds: 5}, {cpuSeconds: 2}})
	if want := (work{cpuSeconds: 11, writtenMiB: 7, busiestSeconds: 8}); w != want {
		t.Errorf("the work is %+v, want %+v", w, want)
	}
}

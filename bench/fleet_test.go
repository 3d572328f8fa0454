package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/bench/fleet"
)

func hostWith(losses fleet.Losses) fleet.State {
	return fleet.State{Lease: 1, Watching: true, Losses: losses}
}

func TestFleetCheckFailsOnEachKindOfLoss(t *testing.T) {
	before := []fleet.State{hostWith(fleet.Losses{Leases: 1})}
	for _, c := range []struct {
		after fleet.State
		want  string
	}{
		{before[0], "<nil>"},
		{hostWith(fleet.Losses{Leases: 2}), "lost 1 leases"},
		{hostWith(fleet.Losses{Leases: 1, Watches: 1}), "1 watches"},
		{hostWith(fleet.Losses{Leases: 1, Events: 1}), "1 events"},
		{fleet.State{Lease: 1, Failure: "timeout", Losses: before[0].Losses}, "1 of 1 hosts have no lease or no watch\n  - 1 × timeout"},
	} {
		if got := fmt.Sprint(new(fleetPhase).judge(before, []fleet.State{c.after})); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

func TestOverloadCheckNeedsReasonsAndEnoughHosts(t *testing.T) {
	told := slices.Repeat([]fleet.State{{Failure: "replica 0: at-capacity"}}, 4)
	for want, more := range map[string][]fleet.State{
		"<nil>":               {hostWith(fleet.Losses{})},
		"too little overload": {hostWith(fleet.Losses{}), hostWith(fleet.Losses{})},
		"do not know why":     {{Failure: "timed out; try again if the cluster is busy"}},
		"and then lost":       {hostWith(fleet.Losses{Leases: 1})},
	} {
		if got := fmt.Sprint(judgeNewcomers(1, slices.Concat(told, more))); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

package health

import (
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

func TestLinkUse(t *testing.T) {
	at := func(millis int64, peers ...control.PeerTraffic) *control.Links {
		return &control.Links{UptimeMillis: millis, Peers: peers}
	}
	was := control.PeerTraffic{Peer: 1, Out: control.Flow{Bytes: 1000, BusyMicros: 1e6}, In: control.Flow{Bytes: 9}, DroppedFrames: 4}
	is := control.PeerTraffic{Peer: 1, Out: control.Flow{Bytes: 5000, BusyMicros: 2e6, WaitMicros: 7000}, In: control.Flow{BusyMicros: math.MaxUint64}, DroppedFrames: 6}
	got := linkUse(at(1000, was), at(3000, is, is, control.PeerTraffic{Peer: 2}))
	if want := []LinkUse{{Peer: 1, Out: FlowUse{2000, 0.5, 7}, In: FlowUse{Busy: 1}, Dropped: 2}}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for name, after := range map[string]*control.Links{"silent": nil, "restarted": at(5, is), "frozen": at(1000, is)} {
		if got := linkUse(at(1000, was), after); got != nil {
			t.Errorf("a %s node has %+v", name, got)
		}
	}
}

// Replica 2 gives no vote because of a timestamp, and replica 1 is the primary.
func TestLateBatchesAreNotBlamedOnTheClock(t *testing.T) {
	const state = "does not vote: its clock is not within the bound of the primary's" // as released builds say it
	for name, c := range map[string]struct {
		change func(VitalsByNode)
		blamed bool
	}{
		"equal clocks": {func(VitalsByNode) {}, false},
		"a question that took 3 s": {func(v VitalsByNode) {
			v[2].ClockMillis, v[2].Answered = v[2].ClockMillis+3000, v[2].Asked.Add(3*time.Second)
		}, false},
		"an answer that took 3 s":      {func(v VitalsByNode) { v[2].Answered = v[2].Asked.Add(3 * time.Second) }, false},
		"a backup that lies":           {func(v VitalsByNode) { v[3].ClockMillis = math.MinInt64 }, false},
		"its clock is ahead":           {func(v VitalsByNode) { v[2].ClockMillis += 1100 }, true},
		"its clock is behind":          {func(v VitalsByNode) { v[2].ClockMillis -= 1100 }, true},
		"the primary's clock is wrong": {func(v VitalsByNode) { v[1].ClockMillis += 1100 }, true},
		"it tells no time":             {func(v VitalsByNode) { delete(v, 2) }, true},
	} {
		g, vitals, now := newGroup(), VitalsByNode{}, time.UnixMilli(1<<40)
		g.probes[2].Report.State = state
		for id := range 4 {
			vitals[id] = &Vitals{control.Vitals{ClockMillis: now.UnixMilli()}, now, now}
		}
		c.change(vitals)
		got := g.judge()
		clearClocks(&got, vitals, time.Second)
		if r := got.Replicas[2]; c.blamed && r.Reason != state || !c.blamed && (r.Verdict != Slow || !strings.Contains(r.Reason, "over 1s late")) {
			t.Errorf("%s: %s: %s", name, r.Verdict, r.Reason)
		}
	}
}

package mix

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestVictimsStayWithinWhatAGroupCanLose(t *testing.T) {
	a, b, c := &node{}, &node{}, &node{}
	var v victims
	if v.claim([]*node{a}, 2) != a || v.claim([]*node{b, a}, 2) != b || v.claim([]*node{c}, 2) != nil || v.claim([]*node{c, a}, 2) != a {
		t.Fatal("two nodes may have faults, and further faults must share them")
	}
	v.release(a)
	if v.claim([]*node{c}, 2) != nil {
		t.Fatal("a node with a fault left has made way for a third")
	}
	v.release(a)
	if v.has(a) || v.claim([]*node{c}, 2) != c {
		t.Fatal("a node without a fault still counts")
	}
}

func TestPauseProbeReportsTheSlowestKeyspace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pauseProbe{last: []time.Time{time.Now(), time.Now()}}
		for range 3 {
			<-time.After(time.Second)
			p.acknowledge(0)
		}
		if got := p.take(); got != 3*time.Second {
			t.Errorf("a pause that has lasted for 3s so far is reported as %v", got)
		}
		<-time.After(time.Second)
		p.acknowledge(1)
		if whole, next := p.take(), p.take(); whole != 4*time.Second || next != time.Second {
			t.Errorf("the pauses are %v and then %v, want 4s and 1s", whole, next)
		}
	})
}

func TestReportAllowsWhatItsWeakestGroupCanLose(t *testing.T) {
	r := health.Report{Groups: []health.Group{{CanLose: 2}, {CanLose: 1}}, Zones: []health.Domain{{Name: "a", SurvivesOutage: true}, {Name: "b"}}}
	if got := leastMargin(r); got != 1 {
		t.Errorf("%d nodes may stop, want 1", got)
	}
	if !survives(r, "a") || survives(r, "b") || survives(r, "c") {
		t.Error("only zone a may stop")
	}
}

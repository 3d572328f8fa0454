package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/machine"
)

// A run passes just as well if nothing varies, so this test observes the replicas.
func TestVariationReachesTheReplicas(t *testing.T) {
	r := play(withVariation(func(w *world) {
		w.require(w.variation != nil, "the seed has no variation")
		w.variation.freeTime = true
		w.writer(apart())
		journals := map[int]bool{}
		for _, n := range w.nodes {
			for _, r := range n.open {
				journals[r.Options().Journal] = true
			}
		}
		w.require(len(journals) > 1, "all replicas have write buffers of one size")
	}), scriptedSeeds, nil)
	if r.Violation != "" {
		t.Fatal(r.Violation)
	}
	for _, what := range []string{"times chosen by a primary", "tentative executions compared"} {
		if r.Coverage[what] == 0 {
			t.Errorf("the run has no %s", what)
		}
	}
}

func TestRehearsalNoticesEachDifference(t *testing.T) {
	call := func(time int64, op, result string) execution {
		return execution{Call: machine.Call{Time: time, Op: []byte(op)}, result: []byte(result)}
	}
	put, expiry := call(1, "put", "ok"), call(1, "", "")
	for name, c := range map[string]struct {
		final []execution
		agree bool
	}{
		"the same call":     {[]execution{put}, true},
		"a later call":      {[]execution{put, expiry}, true},
		"an earlier call":   {[]execution{expiry, put}, false},
		"no call":           {nil, false},
		"another time":      {[]execution{call(2, "put", "ok")}, false},
		"another operation": {[]execution{call(1, "delete", "ok")}, false},
		"another result":    {[]execution{call(1, "put", "refused")}, false},
	} {
		h := rehearsal{seq: 7, tentative: []execution{put}}
		for _, x := range c.final {
			h.called(x, false)
		}
		h.endSlot(7)
		if compared, agree := h.event(pbft.Event{Kind: pbft.EventCommitted, Seq: 7}); !compared || agree != c.agree {
			t.Errorf("with %s, compared is %t and agree is %t", name, compared, agree)
		}
	}
}

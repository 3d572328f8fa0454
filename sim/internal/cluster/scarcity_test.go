package cluster

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestCopiesFinishWhenBandwidthOrCPUIsScarce(t *testing.T) {
	testenv.FullTier(t)
	for name, change := range map[string]bulkChange{"move": copyByMove, "drain": copyByDrain} {
		for _, scarce := range []struct {
			mbit        int
			millisPerMB millis
		}{{10, 0}, {20, 10}, {1000, 300}} {
			t.Run(fmt.Sprintf("%s at %d Mbit and %d ms per MB", name, scarce.mbit, scarce.millisPerMB), func(t *testing.T) {
				runScript(t, func(w *world) { w.copyUnderLimits(change, 4<<20, scarce.mbit, scarce.millisPerMB) })
			})
		}
	}
}

// Other processes take nearly all CPU time on every node, so that a write takes longer than
// the default view timeout.
func TestPrimariesStayWhileNodesWaitForTheCPU(t *testing.T) {
	testenv.FullTier(t)
	runScript(t, func(w *world) {
		w.found(apart())
		k := w.truth.spaces[0]
		u := w.user(k)
		u.do(increment)
		write := func() millis {
			asked := w.now
			u.do(increment)
			return w.now - asked
		}

		w.scarcity = scarcity{w: w, cpuWait: 300}
		began, views, longest := w.now, w.Coverage["view left"], millis(0)
		for w.move(k, 2); !w.truth.settled || w.now-began < 40*second; {
			longest = max(longest, write())
			w.require(w.now-began < 180*second, "overload: the move has not finished")
		}
		w.require(longest > second, "the slowest write took only %d ms", longest)
		w.require(w.Coverage["view left"] == views, "overload: a correct primary was replaced")

		w.scarcity.cpuWait = 0
		w.sleep(25 * second)
		for _, n := range w.running() {
			w.require(n.core.CPUDelay() == 0, "node %d still allows for waits that have ended", n.id)
		}
	})
}

package cluster

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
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

// A page of the setting's size would fill a link for 12 s, also after the move is cancelled.
func TestMoveLeavesRoomOnSlowLinks(t *testing.T) {
	testenv.FullTier(t)
	runScript(t, func(w *world) {
		s := apart()
		s.settings = append(s.settings, "move-page-bytes", "1MiB")
		w.found(s)
		w.truth.addKeyspace(w.founding.Groups[2])
		k, other := w.truth.spaces[0], w.user(w.truth.spaces[2])
		writer := w.user(k)
		for i := range 512 {
			writer.submit(kv.Put{Key: fmt.Append(nil, "row", i), Value: make([]byte, 16<<10)}.Encode(), directory.Write)
		}
		w.await("the puts", writer.idle)
		w.sleep(3 * second)

		w.limit(2, 0)
		began, longest := w.now, millis(0)
		timed := func(do func()) {
			asked := w.now
			do()
			longest = max(longest, w.now-asked)
		}
		for w.move(k, 2); w.now-began < 10*second; w.sleep(second / 4) {
			timed(func() { other.do(increment) })
		}
		timed(func() {
			w.act(&directory.CancelMove{Group: 1, Number: 1})
			w.settle()
		})
		sent := w.scarcity.sent()
		w.sleep(5 * second)
		w.require(w.scarcity.sent()-sent < 512<<10, "overload: %d bytes were sent after the cancellation", w.scarcity.sent()-sent)
		w.require(k.owner.id == 1, "the move was not cancelled")
		w.require(sent > 2<<20, "only %d bytes were sent", sent)
		w.require(longest < 3*second, "overload: a write or the cancellation took %d ms", longest)
	})
}

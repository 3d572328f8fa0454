package cluster

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
)

// A change that copies 4 MB finishes with little traffic beyond its copies. No primary is
// replaced, and another keyspace of the same group is served meanwhile.
func TestCopiesFinishWhenBandwidthOrCPUIsScarce(t *testing.T) {
	const stored = 4 << 20
	changes := map[string]struct {
		start  func(*world, *keyspace)
		copies int64
	}{
		"move": {func(w *world, k *keyspace) { w.move(k, 2) }, 4},
		"drain": {func(w *world, _ *keyspace) {
			w.command(&directory.SetNodeState{Nodes: []int{7}, State: directory.Draining})
		}, 1},
	}
	for name, change := range changes {
		for _, scarce := range []struct {
			mbit        int
			millisPerMB millis
		}{{10, 0}, {20, 10}, {1000, 300}} {
			t.Run(fmt.Sprintf("%s at %d Mbit and %d ms per MB", name, scarce.mbit, scarce.millisPerMB), func(t *testing.T) {
				runScript(t, func(w *world) {
					s := apart()
					s.settings = append(s.settings, "move-page-bytes", "1MiB")
					w.found(s)
					w.truth.addKeyspace(w.founding.Groups[1])
					k, other := w.truth.spaces[0], w.user(w.truth.spaces[2])
					writer := w.user(k)
					for i := range 64 {
						writer.submit(kv.Put{Key: fmt.Append(nil, "row", i), Value: make([]byte, stored/64)}.Encode(), directory.Write)
					}
					w.await("the puts", writer.idle)
					w.sleep(3 * second)

					w.limit(scarce.mbit, scarce.millisPerMB)
					began, views, longest := w.now, w.Coverage["view left"], millis(0)
					for change.start(w, k); !w.truth.settled; w.sleep(second / 4) {
						asked := w.now
						other.do(increment)
						longest = max(longest, w.now-asked)
						w.require(w.now-began < 30*second, "overload: the change has not finished")
					}
					sent := w.scarcity.sent()
					t.Logf("%d ms, %d kB sent, the slowest write took %d ms", w.now-began, sent/1000, longest)
					w.require(w.Coverage["view left"] == views, "overload: a correct primary was replaced")
					w.require(sent > change.copies*stored, "the change ended after only %d bytes", sent)
					w.require(sent < change.copies*stored*5/4+1<<20, "overload: %d bytes were sent", sent)
					w.require(longest < second+4*scarce.millisPerMB, "overload: a write took %d ms", longest)
				})
			})
		}
	}
}

// Other processes take nearly all CPU time on every node, so that a write takes longer than
// the default view timeout.
func TestPrimariesStayWhileNodesWaitForTheCPU(t *testing.T) {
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

package cluster

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const copyPage = 64 << 10

// copyingCluster has groups 1 and 2 on the same nodes, each with a keyspace of the given size.
// Group 3 is elsewhere.
func (w *world) copyingCluster(stored ...int) {
	w.found(setup{nodes: 8, groups: [][]int{firstFour, firstFour, firstFour, {4, 5, 6, 7}}, keyspaces: 3,
		settings: []string{"probe-interval", "1h", "move-page-bytes", fmt.Sprint(copyPage)}})
	for i, size := range stored {
		w.user(w.truth.spaces[i]).fill(numbered, size/(16<<10), 16<<10)
	}
	w.sleep(3 * second)
}

// watchCopies calls sent for each frame of a background copy.
func (w *world) watchCopies(sent func(from *node, bytes int)) {
	w.net.drop = func(from, _ *node, f *wire.Frame) bool {
		if message.Kind(f.Kind) == message.KindStateBlob || carries(f, &control.Page{}) || carries(f, &control.Relay{}) && len(f.Body) > 8<<10 {
			sent(from, len(f.Raw()))
		}
		return false
	}
}

// At the lowest rate, each kind of copy finishes at its first attempt, and no node exceeds
// the rate, however many of its groups are copying.
func TestCopyRateLimitsEachNode(t *testing.T) {
	testenv.FullTier(t)
	const rate = 256 << 10
	for name, c := range map[string]struct {
		stored []int
		burst  int // that a node may be ahead of the rate
		copy   func(*world)
	}{
		"move": {[]int{512 << 10}, 5 * copyPage, func(w *world) {
			w.move(w.truth.spaces[0], 3)
			w.settle()
			w.require(w.truth.spaces[0].owner.id == 3, "the move was cancelled")
		}},
		"new replicas of two groups": {[]int{2 << 20, 2 << 20}, 2 * 300 << 10, func(w *world) {
			w.command(&directory.SetNodeState{Nodes: []int{3}, State: directory.Draining})
			w.settle()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runScript(t, func(w *world) {
				w.copyingCluster(c.stored...)
				w.configure("copy-rate", "256KiB")
				w.settle()
				began, views, sent, total := w.now, w.Coverage["view left"], map[*node]int{}, 0
				w.watchCopies(func(from *node, bytes int) {
					sent[from], total = sent[from]+bytes, total+bytes
					w.require(sent[from] <= c.burst+rate*int(w.now-began)/1000, "node %d has sent %d bytes in %d ms", from.id, sent[from], w.now-began)
				})
				c.copy(w)
				t.Logf("%d ms, %d kB sent", w.now-began, total/1000)
				w.require(total >= c.stored[0], "only %d bytes were seen to be copied", total)
				w.require(w.now-began < 20*second && w.Coverage["view left"] == views, "it took %d ms and %d view changes", w.now-began, w.Coverage["view left"]-views)
			})
		})
	}
}

package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// counterHistory has the last value of each counter that a node has ever exported, by its name and labels.
type counterHistory map[string]float64

// scrape fails the test if a counter has fallen, and returns the number of the node's groups.
func (h counterHistory) scrape(t *testing.T, n *Node) (groups int) {
	t.Helper()
	families, err := n.monitor.registry.Gather()
	noError(t, err)
	for _, family := range families {
		for _, m := range family.Metric {
			name := family.GetName()
			if name == "tagma_view" {
				groups++
			}
			if m.Counter == nil || !strings.HasPrefix(name, "tagma_") {
				continue
			}
			for _, label := range m.Label {
				name += fmt.Sprintf(" %s=%s", label.GetName(), label.GetValue())
			}
			if m.Counter.GetValue() < h[name] {
				t.Errorf("%s fell from %v to %v", name, h[name], m.Counter.GetValue())
			}
			h[name] = m.Counter.GetValue()
		}
	}
	return groups
}

func TestCountersOnlyRiseWhileANodeLeavesAndJoinsGroups(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newTwoGroups(t)
	c.start(0, 1, 2, 3, 4)
	app, n, history := c.app("stays"), c.nodes[1], counterHistory{}
	_, revision, err := app.Put(c.ctx, kv.Put{Key: []byte("k")})
	noError(t, err)
	go func() {
		for _, err := range app.Watch(c.ctx, kv.Interval{Key: []byte("k")}, client.WatchOptions{From: revision + 1}) {
			if err != nil {
				return
			}
		}
	}()
	pollUntil(t, "the node has counted a subscription and a tentative reply", func() bool {
		c.write(app, "k", "v")
		history.scrape(t, n)
		return history["tagma_subscription_events_built_total"] > 0 && history["tagma_tentative_replies_total group=0"] > 0
	})
	c.command(&directory.SetNodeState{Nodes: []int{1}, State: directory.Draining})
	pollUntil(t, "the node has left its groups", func() bool { return history.scrape(t, n) == 0 })
	c.command(&directory.SetNodeState{Nodes: []int{1}, State: directory.Active})
	c.command(&directory.SetNodeState{Nodes: []int{2}, State: directory.Draining})
	pollUntil(t, "the node has joined them again", func() bool { return history.scrape(t, n) == 2 })
}

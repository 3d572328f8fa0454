package node

import (
	"errors"
	"strings"
	"testing"
)

// Nothing authenticates who looks at metrics and profiles: only this machine may.
func TestMonitorIsForThisMachine(t *testing.T) {
	for _, address := range []string{"0.0.0.0:0", ":0"} {
		if err := new(endpoints).serve(address, nil); err == nil || !strings.Contains(err.Error(), "loopback") {
			t.Errorf("%s: %v", address, err)
		}
	}
}

// A node that broke does not keep whoever asks for its state.
func TestStateOfABrokenNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	c.start(0)
	n := c.nodes[0]
	n.turn.Lock()
	n.over, n.broken = true, errors.New("broken")
	n.turn.Unlock()
	if _, ok := n.state(t.Context()); ok {
		t.Error("it has a state")
	}
	if err := n.Wait(); err == nil {
		t.Error("it ended well")
	}
}

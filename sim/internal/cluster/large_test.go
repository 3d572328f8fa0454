//go:build scaleout

package cluster

import (
	"runtime/debug"
	"strings"
	"testing"
)

// TestLargeCluster runs largeCluster on CLUSTER_NODES nodes, and logs what a new client has cost.
func TestLargeCluster(t *testing.T) {
	nodes, seed := int(number(t, "CLUSTER_NODES", "1000")), number(t, "CLUSTER_SEED", "1")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1<<30 + int64(nodes)*5<<20))
	r := play(func(w *world) { largeCluster(w, nodes) }, seed, func(line string) {
		if strings.Contains(line, "waiting for") {
			t.Log(line)
		}
	})
	for _, what := range []string{"client add: median bytes", "client add: most bytes", "client add: most bytes in group 0",
		"directory versions", "simulated seconds", "slots", "operations", "directory moved", "step recorded", "false *control.Hello"} {
		if t.Logf("%8d  %s", r.Coverage[what], what); r.Coverage[what] == 0 && r.Violation == "" {
			t.Errorf("the run did not cover %q", what)
		}
	}
	if r.Violation != "" {
		t.Errorf("seed %d violates %s", seed, r.Violation)
	}
}

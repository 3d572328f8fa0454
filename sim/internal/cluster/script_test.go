package cluster

import (
	"fmt"
	"os"
	"testing"
)

// runScript runs a script as a scenario, with all of the simulator's checks.
// CLUSTER_SEED chooses the seed, and CLUSTER_LOG=1 prints the events.
func runScript(t *testing.T, script func(*world)) {
	t.Helper()
	runScriptAt(t, "1", script)
}

// runScriptAt is runScript with another default seed.
func runScriptAt(t *testing.T, defaultSeed string, script func(*world)) {
	t.Helper()
	var log func(string)
	if os.Getenv("CLUSTER_LOG") != "" {
		log = func(line string) { fmt.Println(line) }
	}
	seed := number(t, "CLUSTER_SEED", defaultSeed)
	if r := play(script, seed, log); r.Violation != "" {
		t.Errorf("seed %d violates %s", seed, r.Violation)
	}
}

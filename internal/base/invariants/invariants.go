package invariants

import (
	"os"
	"slices"
	"strings"
	"testing"
)

var enabled = testing.Testing() && !slices.ContainsFunc(os.Args, selectsBenchmarks)

// selectsBenchmarks looks at an argument itself, because the flags are not parsed yet.
func selectsBenchmarks(arg string) bool {
	name, _, _ := strings.Cut(arg, "=")
	return strings.TrimLeft(name, "-") == "test.bench"
}

// Enabled reports whether the assertions run.
func Enabled() bool { return enabled }

// Enable turns the assertions on. Only a process that runs no real node may call it, before it starts to simulate.
func Enable() {
	if !enabled { // parallel tests then only read the variable
		enabled = true
	}
}

package main

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

// TestReleasedScenarios is in a file of its own because the first five releases lack these commands.
func TestReleasedScenarios(t *testing.T) {
	compat.Superset(t, "../../internal/test/compat/testdata/tagma-live-scenarios", slices.Concat(
		compat.Commands(command("liars")()), compat.Commands(command("zones")()), compat.Commands(command("queue-upgrade")())))
}

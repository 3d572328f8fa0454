package main

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

// TestReleasedMix is in a file of its own because the first three releases lack the command.
func TestReleasedMix(t *testing.T) {
	compat.Superset(t, "../../internal/test/compat/testdata/tagma-live-mix", compat.Commands(mixCmd()))
}

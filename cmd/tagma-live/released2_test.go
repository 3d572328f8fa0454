package main

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

// TestReleasedShow is in a file of its own because the first release has no such command.
func TestReleasedShow(t *testing.T) {
	compat.Superset(t, "../../internal/test/compat/testdata/tagma-live-show", compat.Commands(showCmd()))
}

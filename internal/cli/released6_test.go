package cli

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

// TestReleasedServiceCommands is in a file of its own because the first five releases lack package servicecli.
func TestReleasedServiceCommands(t *testing.T) {
	program := &app{invoked: "notes", machine: notes()}
	compat.Superset(t, recorded+"service", compat.Commands(program.root()))
}

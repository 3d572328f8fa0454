package cli

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

const recorded = "../../internal/test/compat/testdata/"

func TestReleasedCommands(t *testing.T) {
	compat.Superset(t, recorded+"tagma", compat.Commands(new(app).root()))
}

func TestReleasedServiceCommands(t *testing.T) {
	program := &app{invoked: "notes", machine: notes()}
	compat.Superset(t, recorded+"service", compat.Commands(program.root()))
}

package main

import (
	"testing"

	"github.com/tagma-db/tagma/internal/compat"
)

func TestReleasedCommands(t *testing.T) {
	compat.Superset(t, "../../internal/compat/testdata/tagma", compat.Commands(new(app).root()))
}

package main

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/compat"
)

func TestReleasedCommands(t *testing.T) {
	compat.Superset(t, "../../internal/compat/testdata/tagma-live", slices.Concat(
		compat.Commands(killsCmd()), compat.Commands(attacksCmd()), compat.Commands(flipsCmd()), compat.Commands(soakCmd())))
}

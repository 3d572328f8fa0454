package main

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

func TestReleasedCommands(t *testing.T) {
	compat.Superset(t, "../../internal/test/compat/testdata/tagma-live", slices.Concat(
		compat.Commands(killsCmd()), compat.Commands(attacksCmd()), compat.Commands(flipsCmd()), compat.Commands(soakCmd())))
}

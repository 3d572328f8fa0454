package main

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

// TestReleasedCampaigns is in a file of its own because the first two releases lack these commands.
func TestReleasedCampaigns(t *testing.T) {
	compat.Superset(t, "../../internal/test/compat/testdata/tagma-live-campaigns", slices.Concat(
		compat.Commands(hostsCmd()), compat.Commands(scaleCmd()), compat.Commands(bankCmd())))
}

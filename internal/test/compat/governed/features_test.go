package governed

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat/features"
	"github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// Each feature has a workload of its name. Package sim/mutants turns the feature off to show that this workload depends on it.
func TestEveryFeatureIsPinned(t *testing.T) {
	pinned := []func() (workload.Version, []workload.Workload){Version4, Version5, Version6, Version7, Version8}
	if features.FirstPinned+len(pinned)-1 != features.LastPinned {
		t.Errorf("%d versions have workloads, but those from %d to %d have mutants", len(pinned), features.FirstPinned, features.LastPinned)
	}
	for _, get := range pinned {
		version, workloads := get()
		for _, name := range features.Names(t, testcluster.Source(t), version.Number) {
			if !slices.ContainsFunc(workloads, func(w workload.Workload) bool { return w.Name == name }) {
				t.Errorf("feature %s has no workload; version %d is frozen, so a new feature belongs to a later one", name, version.Number)
			}
		}
	}
}

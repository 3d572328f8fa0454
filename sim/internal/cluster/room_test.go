package cluster

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestChangesWaitForRoom(t *testing.T) {
	testenv.FullTier(t)
	for seed := range uint64(8) {
		run(t, "room", seed, nil)
	}
	run(t, "room", 327, nil) // a group that has just taken four moves replaces a lost member
	run(t, "room", 717, nil) // a disk seems far larger for a moment, while a slightly larger size waits to be declared
}

// The usual pause between reports would let the planner size a copy by a fraction of its data.
func TestGroupReportsSoonAfterALoad(t *testing.T) {
	testenv.FullTier(t)
	runScript(t, func(w *world) {
		s := twoSets()
		s.settings, s.keyspaces = append(s.settings, "rebalance", "off"), 1
		w.found(s)
		k := w.truth.spaces[0]
		c := w.user(k)
		reported := func(bytes int64) func() bool {
			return func() bool { r := w.truth.loads[k.owner.id]; return r != nil && r.Total.Bytes >= bytes }
		}
		c.fill(numbered, 1, 4<<10)
		w.await("the first report", reported(4<<10))
		c.fill(numbered, 4, 4<<10)
		w.within(10*second, "the next report", reported(16<<10))
	})
}

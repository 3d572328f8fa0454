package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestRecoveredGroupHasThePolicyOfTheDirectory(t *testing.T) {
	lost, successor := founded(t, 1), unfounded(t, 1, protocol.Newest)
	revoked := directory.FirstPolicy(lost.Policy.Protocol)
	revoked.Number, revoked.Threshold = lost.Policy.Number+1, 1
	NewBase(&directory.Group{Ranges: halves[1]}, lost.State, lost.e).Write(successor.e, &revoked)
	got := Load(successor.e, lost.genesis).Policy
	lost.expect(got.Number == revoked.Number && len(got.Clients) == 0, "the successor has policy %d with %d clients", got.Number, len(got.Clients))
}

// The row is part of the first state root, which members of different builds must agree on.
func TestRecoveredGroupStoresRunningTimeOnlyIfItIsAhead(t *testing.T) {
	for ahead, want := range []bool{false, true} {
		lost, successor := founded(t, 1), unfounded(t, 1, protocol.Newest)
		lost.setRunning(lost.e, lost.e.Time+int64(ahead))
		NewBase(&directory.Group{Ranges: halves[1]}, lost.State, lost.e).Write(successor.e, lost.Policy)
		_, stored := successor.e.Control.Get([]byte{rowTimeline})
		lost.expect(stored == want, "running time is %d ms ahead, and stored: %t", ahead, stored)
	}
}

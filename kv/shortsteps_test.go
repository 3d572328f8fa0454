package kv_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// Requests to other keyspaces wait for these steps.
func TestBackgroundStepsAreShorterFromProtocol8On(t *testing.T) {
	steps := func(version int) (deleting, sweeping int) {
		v := &versioned{protocol: version}
		for i := range 3 * 2048 {
			v.do(t, kv.Put{Key: numbered(i)})
		}
		revision := v.do(t, kv.DeleteRange{Interval: everything}).Revision
		for v.step() {
			deleting++
		}
		v.do(t, kv.Compact{Revision: revision})
		for !v.do(t, kv.Sweep{}).Reply.(kv.SweepReply).Done {
			sweeping++
		}
		return deleting, sweeping
	}
	oldDeleting, oldSweeping := steps(protocol.ShortSteps.Since() - 1)
	deleting, sweeping := steps(protocol.Newest)
	if oldDeleting != 2 || deleting != 8 || sweeping < 3*oldSweeping {
		t.Errorf("a delete and its sweep take %d and %d steps, and took %d and %d", deleting, sweeping, oldDeleting, oldSweeping)
	}
}

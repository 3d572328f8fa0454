package protocol2

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/host"
	"github.com/tagma-db/tagma/internal/server/fingerprint"
	"github.com/tagma-db/tagma/internal/test/compat"
	w "github.com/tagma-db/tagma/internal/test/compat/workload"
)

func TestGolden(t *testing.T) {
	single := func(o *host.Options) { o.Protocol, o.Founding = 2, founding(len(o.Config.Members), 1) }
	w.Version{Number: 2, Configure: single}.Check(t, append(w.Shared(), []w.Workload{
		{Name: "Limits", Run: limits},
		{Name: "Quota", Run: quota},
		{Name: "Rights", Run: rights},
		{Name: "LargeDeletes", Run: largeDeletes},
		{Name: "Outages", Run: outages},
		{Name: "Tasks", Run: tasks},
		{Name: "Proposals", Run: proposals},
		{Name: "PolicyCommands", Run: policyCommands},
		{Name: "NodeCommands", Run: nodeCommands},
		{Name: "Renewals", Run: renewals},
		{Name: "Recovery", Run: recovery},
		{Name: "Unknown", Run: unknown},
		{Name: "Enable", Run: enable},
		{Name: "Facts", Run: facts},
		{Name: "Health", Run: health},
		{Name: "Plans", Run: plans},
		{Name: "Move", Run: move},
		{Name: "StalledMoves", Run: stalledMoves},
		{Name: "SkewedMove", Run: skewedMove},
		{Name: "QuickReturn", Run: quickReturn},
		{Name: "CondemnedTask", Run: condemnedTask},
		{Name: "LongDeletion", Run: longDeletion},
		{Name: "SessionsAhead", Run: sessionsAhead},
		{Name: "LeaseReads", Run: leaseReads},
	}...))
}

// TestGoldenFingerprint matters because data directories record the fingerprint, and a
// build that computes another refuses to open them.
func TestGoldenFingerprint(t *testing.T) {
	got := fingerprint.Of(2)
	compat.Superset(t, "testdata/fingerprint", []string{fmt.Sprintf("fingerprint of protocol 2: %x", got[:])})
}

package protocol7

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/server/fingerprint"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/compat/governed"
)

func TestGolden(t *testing.T) {
	version, workloads := governed.Version7()
	version.Check(t, workloads)
}

// TestGoldenFingerprint matters because data directories record the fingerprint, and a
// build that computes another refuses to open them.
func TestGoldenFingerprint(t *testing.T) {
	got := fingerprint.Of(7)
	compat.Superset(t, "testdata/fingerprint", []string{fmt.Sprintf("fingerprint of protocol 7: %x", got[:])})
}

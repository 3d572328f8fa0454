package protocol8

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/server/fingerprint"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/compat/governed"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestGolden(t *testing.T) {
	version, workloads := governed.Version8()
	_, inherited := governed.Version7()
	version.Check(t, workloads[len(inherited):])
}

// TestGoldenInherited runs the earlier workloads under version 8. The first tier runs them only under their own versions.
func TestGoldenInherited(t *testing.T) {
	testenv.FullTier(t)
	version, _ := governed.Version8()
	_, inherited := governed.Version7()
	version.Check(t, inherited)
}

// TestGoldenFingerprint matters because data directories record the fingerprint, and a
// build that computes another refuses to open them.
func TestGoldenFingerprint(t *testing.T) {
	got := fingerprint.Of(8)
	compat.Superset(t, "testdata/fingerprint", []string{fmt.Sprintf("fingerprint of protocol 8: %x", got[:])})
}

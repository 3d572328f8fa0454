package recovery

import (
	"testing"

	"github.com/tagma-db/tagma/node/internal/datadir"
)

func TestAManifestRemembersPartialTransactions(t *testing.T) {
	for _, partial := range []bool{false, true} {
		dir := t.TempDir()
		noError(t, (&manifest{partial: partial}).write(dir, &datadir.MachineCheck{}))
		m, err := readManifest(dir)
		if noError(t, err); m.partial != partial {
			t.Errorf("partial is %t; want %t", m.partial, partial)
		}
	}
}

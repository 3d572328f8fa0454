package backup

import (
	"testing"

	"github.com/tagma-db/tagma/node/internal/datadir"
)

func TestAManifestRemembersPartialTransactions(t *testing.T) {
	for _, partial := range []bool{false, true} {
		dir := t.TempDir()
		if err := (&manifest{partial: partial}).Write(dir, &datadir.MachineCheck{}); err != nil {
			t.Fatal(err)
		}
		m, err := (Reader{}).readManifest(dir)
		if err != nil {
			t.Fatal(err)
		}
		if m.partial != partial {
			t.Errorf("partial is %t; want %t", m.partial, partial)
		}
	}
}

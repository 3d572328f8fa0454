package node

import (
	"testing"

	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

func TestMachineIsNotJudgedByAnUnfinishedCopy(t *testing.T) {
	g := &machineGuard{fetching: true, check: &datadir.MachineCheck{}}
	g.check.Own.Kind = machineid.Custom
	if err := g.fetched(storage.NewMemRows(), 0); err != nil || !g.fetching {
		t.Errorf("a flush of progress has ended the check; error: %v", err)
	}
}

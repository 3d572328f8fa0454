package cluster

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestEquivalentMachinesMergeTheSameRows(t *testing.T) {
	type merger interface {
		machine.Machine
		VerbatimRows(machine.Machine) (from, to []byte)
	}
	wantFrom, wantTo := kv.Machine{}.VerbatimRows(kv.Machine{})
	for _, m := range []merger{&kv.Machine{}, recorder{}} {
		if from, to := m.VerbatimRows(m); !bytes.Equal(from, wantFrom) || !bytes.Equal(to, wantTo) {
			t.Errorf("%T merges the rows from %x to %x, so its roots differ from those of kv.Machine", m, from, to)
		}
	}
}

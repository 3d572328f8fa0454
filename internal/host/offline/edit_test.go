package offline

import (
	"testing"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func TestOfflineEditOfCopiedRowsReachesTheLeaves(t *testing.T) {
	x, _ := midSplit(t)
	slot, key := x.State.Seq, []byte("key0")
	if x.offline().EditKeyspaces(func(machine.Rows) {}); x.State.Seq != slot || !x.split().Building {
		t.Fatal("an edit that writes nothing has changed the state")
	}
	x.offline().EditNamed([]string{string(x.Root)}, func(_ string, rows machine.Rows) {
		x.Machine.Execute(rows, machine.Call{Op: kv.Put{Key: key, Value: []byte("edited")}.Encode(), Protocol: x.Protocol()})
	})
	x.requireValue(x.Root, string(key), "edited")
	if x.Finish(); x.countKeyspaces() != 3 {
		t.Fatalf("the split has left %d keyspaces", x.countKeyspaces())
	}
	x.requireValue(x.leaves(x.Root)[x.Header.Side(key)], string(key), "edited")
}

func TestBumpDuringASplitReachesTheLeaves(t *testing.T) {
	const bump = 1000
	x, _ := midSplit(t)
	x.offline().Bump(kv.Machine{}, machine.Bump{By: bump}, x.Protocol())
	if x.split().Task != 0 {
		t.Error("the split goes on with copies from before the bump")
	}
	if x.Finish(); x.countKeyspaces() != 3 {
		t.Fatalf("the split has left %d keyspaces", x.countKeyspaces())
	}
	for _, leaf := range x.leaves(x.Root) {
		if r := x.Expect(kv.CodeOK, leaf, countAll); r.Revision < bump {
			t.Errorf("%s is at revision %d", leaf, r.Revision)
		}
	}
}

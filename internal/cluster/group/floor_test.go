package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

func TestFloorOnlyRises(t *testing.T) {
	e := &Env{Control: storage.NewMemRows(), Protocol: protocol.V2}
	stored := func() (f versionFloor) {
		read(e, rowVersionFloor, &f)
		return f
	}
	if BumpFloor(e, machine.Bump{To: 100}); stored() != 0 {
		t.Error("protocol 2 has a floor")
	}
	e.Protocol = protocol.V3
	BumpFloor(e, machine.Bump{To: 100})
	BumpFloor(e, machine.Bump{By: 10})
	s := &State{skipped: stored()}
	if s.raiseFloor(e, 50); s.Floor() != 110 || stored() != 110 {
		t.Errorf("the floor is %d, and %d in the rows", s.Floor(), stored())
	}
}

// The last page of a move comes from another group, which may lie.
func TestFloorOfAMoveIsBounded(t *testing.T) {
	last := codec.Encode(&chunk{last: true})
	for sent, valid := range map[versionFloor]bool{0: false, 1: true, machine.MaxBump: true, machine.MaxBump + 1: false} {
		var k chunk
		if err := codec.Decode(append(last[:len(last):len(last)], codec.Encode(&sent)...), &k); (err == nil) != valid || valid && k.skipped != sent {
			t.Errorf("the floor %d decodes as %d, %v", sent, k.skipped, err)
		}
	}
}

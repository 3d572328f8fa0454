package group

import (
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// rowVersionFloor exists only from protocol 3 on, and only after a recovery that may have lost writes.
const rowVersionFloor = 0x1c

// versionFloor is machine.Call.Floor. A recovery cannot name the keyspaces that it has lost
// entirely, so the number belongs to the group, and each move passes it on to its target.
type versionFloor uint64

func (f *versionFloor) Code(c *codec.Coder) {
	codec.Numbers(c, f)
	c.Require(*f > 0 && *f <= machine.MaxBump)
}

func (f versionFloor) write(e *Env) {
	if f != 0 {
		e.Control.Set([]byte{rowVersionFloor}, codec.Encode(&f))
	}
}

// Floor returns the machine.Call.Floor of the group's keyspaces.
func (s *State) Floor() uint64 { return uint64(s.skipped) }

func (s *State) raiseFloor(e *Env, to versionFloor) {
	if to > s.skipped {
		s.skipped = to
		to.write(e)
	}
}

// StoredPermanent returns the permanent keyspaces of a recovered state.
func StoredPermanent(e *Env) directory.Permanent {
	var p directory.Policy
	if protocol.Has(e.Protocol, protocol.Permanence) {
		read(e, rowPolicy, &p)
	}
	return p.Permanent
}

// BumpFloor raises the floor in the rows of a recovered state, if their protocol has one.
func BumpFloor(e *Env, b machine.Bump) {
	var old versionFloor
	if read(e, rowVersionFloor, &old); protocol.Has(e.Protocol, protocol.RevisionGaps) {
		versionFloor(b.Next(max(1, uint64(old)))).write(e)
	}
	if _, stamped := e.Control.Get([]byte{rowStamped}); stamped && b.By|b.To != 0 {
		e.Control.Delete([]byte{rowStamped})
	}
}

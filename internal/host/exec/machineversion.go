package exec

import (
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// MachineVersion returns the version of the machine's logic under which the next slot executes.
// During a slot, it is that slot's.
func (x *Executor) MachineVersion() int {
	if x.Founding == nil {
		return 1
	}
	return max(x.Founding.Policy.MachineVersion(), x.state.machine)
}

// MachineVersion serves machine.MachineVersionOf.
func (s *scoped) MachineVersion() int { return max(1, s.t.machine) }

// CheckMachine returns a *protocol.MachineError if the machine lacks the version that the state
// needs. The replica must then execute nothing and stop, because it would be convicted for its results.
//
// A new group starts with the version of the genesis, which a program may have dropped long ago. That
// does no harm, because the group gets the current version before its first move. If the program lacks
// that version too, the replica stops as the move begins, while the source still serves the keyspaces.
func (x *Executor) CheckMachine() error {
	version, supported := x.MachineVersion(), protocol.MachineRangeOf(x.Machine)
	if supported.Has(version) || x.state.Partial || x.state.Seq < uint64(x.epoch.Config.Base.Seq) { // the last two await a transfer
		return nil
	}
	if version < supported.Oldest && x.unused() {
		return nil
	}
	return supported.Check(version)
}

// unused reports whether the group serves no keyspace, and is not about to get any.
func (x *Executor) unused() bool {
	if x.state.Summary == (directory.Summary{}) { // it has no control state yet
		return x.hasControl() && len(x.Founding.Ranges(x.epoch.Config.Group)) == 0
	}
	return x.state.Summary.Served == directory.Ranges(nil).Digest() && x.Control().Orders.Move.Number == 0
}

// hasMachine reports whether the machine may be called with the version in force.
func (x *Executor) hasMachine() bool {
	return protocol.MachineRangeOf(x.Machine).Has(x.MachineVersion())
}

package recovery

import (
	"context"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
)

// servedProtocol returns the version that a new cluster runs. It is no newer than it must be, so that the
// programs which worked with the old cluster can follow.
func (s firstState) servedProtocol() int { return max(s.Protocol, protocol.OldestServed) }

// raiseProtocol brings every group to that version. Its rows need no change, as in an upgrade.
func (s firstState) raiseProtocol(ctx context.Context) error {
	if s.Genesis.Protocol == s.servedProtocol() { // no group was ever below it
		return nil
	}
	return s.edit(ctx, func(p host.Plane, _ uint64) error { return p.RaiseProtocol(s.servedProtocol()) })
}

// alignMachineVersions gives all groups the highest version of the machine that any has. An upgrade may
// have reached only some, and a keyspace that moves to another must not see its version fall [I14].
// A state that is older than the program's oldest version gets that one, or no node could run it.
func (s firstState) alignMachineVersions(ctx context.Context) error {
	if check := s.MachineCheck(); !check.Implicit {
		s.MachineVersion = max(s.MachineVersion, protocol.MachineRangeOf(check.Machine).Oldest)
	}
	if s.MachineVersion <= 1 {
		return nil
	}
	return s.edit(ctx, func(p host.Plane, _ uint64) error { return p.RaiseMachineVersion(s.servedProtocol(), s.MachineVersion) })
}

package recovery

import (
	"context"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
)

// alignMachineVersions gives all groups the highest version of the machine that any has. An upgrade may
// have reached only some, and a keyspace that moves to another must not see its version fall [I14].
// A state that is older than the program's oldest version gets that one, or no node could run it.
func (s firstState) alignMachineVersions(ctx context.Context) error {
	if check := s.MachineCheck(); !check.Implicit && protocol.Has(s.Protocol, protocol.MachineVersions) {
		s.MachineVersion = max(s.MachineVersion, protocol.MachineRangeOf(check.Machine).Oldest)
	}
	if s.MachineVersion <= 1 {
		return nil
	}
	return s.edit(ctx, func(p host.Plane, _ uint64) error { return p.RaiseMachineVersion(s.Protocol, s.MachineVersion) })
}

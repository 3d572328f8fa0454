package offline

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host/exec"
)

// Fill turns an empty state into the first state of a group that replaces a lost one.
// If writes may have been lost, the recorded client sessions expire.
func (s State) Fill(base *group.Base, policy *directory.Policy, lossy bool) {
	e := s.x.Edit()
	env, version := e.Env(), max(s.x.Protocol(), policy.Protocol)
	s.state.StartAt(base.Time)
	s.state.RaiseProtocol(version)
	if protocol.Has(version, protocol.MachineVersions) {
		s.state.RaiseMachine(max(s.x.MachineVersion(), policy.MachineVersion(), base.MachineVersion))
	}
	for key, value := range base.Rows {
		if value = bytes.Clone(value); lossy {
			exec.ExpireSession(key, value)
		}
		env.All.Set(key, value)
		s.endFullSlot(e)
	}
	s.state.Summary = base.Write(env, policy)
	s.endSlot(e)
}

package exec

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// static is the authority of a group without a control state: it serves every keyspace to the
// clients of Options.Allowed, by agreed time. It also stands in while the rows are partial.
type static struct{ x *Executor }

func (a static) listed(client auth.PublicKey) bool             { return a.x.Allowed(client) }
func (static) fenceRead(auth.PublicKey, []byte) control.Reason { return control.Allowed }
func (static) fence(*message.Request) control.Reason           { return control.Allowed }
func (static) throttled(*message.Request) bool                 { return false }

// seesAllData is false while partial rows hide the policy.
func (a static) seesAllData(auth.PublicKey) bool { return !a.x.hasControl() }

func (static) serves([]byte) (group.Clock, bool) { return group.Clock{}, true }
func (a static) deadlineTime([]byte) int64       { return a.x.state.Time }
func (a static) indexTime() int64                { return a.x.state.Time }
func (static) wakeTime(due int64) int64          { return due }

func (a static) newCall(keyspace []byte, client auth.PublicKey, version int) machine.Call {
	return machine.Call{Keyspace: keyspace, Principal: client, Protocol: version, MachineVersion: a.x.MachineVersion()}
}

func (a static) orderedCall(t *tracked, q *message.Request) machine.Call {
	call := a.newCall(q.Keyspace, q.Client, t.version)
	call.Seq, call.Time = a.x.state.Seq, a.x.state.Time
	return call
}

func (static) beginSlot(*tracked)                              {}
func (a static) executeRequest(t *tracked, q *message.Request) { a.x.executeRequest(t, q) }
func (static) runTask(*tracked) [][]byte                       { return nil }
func (static) endSlot(*tracked, bool) bool                     { return false }

func (a static) executeCluster(t *tracked, _ auth.PublicKey, op []byte) []byte {
	if result, ok := a.x.enable(t, op); ok {
		return result
	}
	return a.x.configure(t.scope(pbft.ClusterKeyspace, partMachine), op)
}

package exec

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/machine"
)

// authority decides which keyspaces a group serves, to whom, and by which clock, and executes
// the cluster keyspace. It is the control state if the group has one, and static otherwise.
type authority interface {
	// listed is the check of clients in a group without a policy.
	listed(client auth.PublicKey) bool
	// fenceRead says why a client may not read or watch a keyspace here now.
	fenceRead(client auth.PublicKey, keyspace []byte) control.Reason
	// fence says why a request may not touch its session here now. The answer is never
	// definite: a replica with another policy, or another group, may execute the request.
	fence(q *message.Request) control.Reason
	// throttled reports whether a request must wait so that a move can finish.
	throttled(q *message.Request) bool
	// seesAllData reports whether a key may be shown the data of every keyspace.
	seesAllData(key auth.PublicKey) bool

	// serves reports whether the group serves a keyspace, and returns the clock of its deadlines.
	serves(keyspace []byte) (group.Clock, bool)
	// deadlineTime returns what the clock of a keyspace's deadlines shows in the current slot.
	deadlineTime(keyspace []byte) int64
	// indexTime returns what the clock of the due index shows in the current slot.
	indexTime() int64
	// wakeTime returns the wall time at which a slot is needed, given the first entry of the
	// due index. In both, 0 means never.
	wakeTime(due int64) int64

	// newCall returns the parts of a call that reads and ordered operations share.
	newCall(keyspace []byte, client auth.PublicKey, version int) machine.Call
	// orderedCall returns the call of a request in the current slot.
	orderedCall(t *tracked, q *message.Request) machine.Call

	// beginSlot precedes all else in a slot.
	beginSlot(t *tracked)
	// executeRequest calls Executor.executeRequest, and accounts for what the request writes.
	executeRequest(t *tracked, q *message.Request)
	// executeCluster executes one operation of the cluster keyspace.
	executeCluster(t *tracked, client auth.PublicKey, op []byte) []byte
	// runTask takes one step of an operator's task, and returns the keyspace that it changed.
	runTask(t *tracked) (changed [][]byte)
	// endSlot follows all else in a slot, and reports whether the slot needs a checkpoint.
	endSlot(t *tracked, mayEnd bool) (boundary bool)
}

// authority returns the one that is in force. An upgrade changes it in the middle of a
// request, so it must not be kept across the execution of an operation.
func (x *Executor) authority() authority {
	if x.Control() == nil {
		return static{x}
	}
	return x.state.derived.control
}

// Control returns the control state, or nil if the group has none or the rows are partial.
func (x *Executor) Control() *group.State {
	s := x.state
	if s.Partial || s.derived.control == nil && !x.hasControl() {
		return nil
	}
	if s.derived.control == nil {
		e := x.Env()
		s.derived.control = &controlled{x, group.Load(e, x.Founding)}
		if err := s.derived.control.state.CheckOrigin(e); err != nil && s.err == nil {
			s.err = fmt.Errorf("replicated state: %w", err)
		}
		s.changes++
	}
	return s.derived.control.state
}

func (x *Executor) hasControl() bool { return x.Founding != nil && x.Has(protocol.Directory) }

// Env returns read access to the executed rows for package group.
func (x *Executor) Env() *group.Env { return x.env(x.track()) }

func (x *Executor) env(t *tracked) *group.Env {
	return &group.Env{Control: t.scopeOf(internalHashes[1], partMachine), All: &scoped{t: t, store: t.store, prefix: []byte{spacePartition}},
		Sizes: sizer{t, x}, Names: sizer{t, x}, Epoch: x.epoch, Seq: x.state.Seq, Time: x.state.Time, Present: t.present, Protocol: x.Protocol(), Verifier: x.Verifier,
		MachineVersion: x.MachineVersion(), WholeKeyspaces: !x.enforcesGrants()}
}

// Listed reports whether Options.Allowed admits a client, or the group has a policy instead.
func (x *Executor) Listed(client auth.PublicKey) bool { return x.authority().listed(client) }

// FenceRead says why a client may not read or watch a keyspace here now.
func (x *Executor) FenceRead(client auth.PublicKey, keyspace []byte) control.Reason {
	return x.authority().fenceRead(client, keyspace)
}

// NewCall returns the call of the machine for an unordered read, without its operation.
func (x *Executor) NewCall(keyspace []byte, client auth.PublicKey) machine.Call {
	return x.authority().newCall(keyspace, client, x.Protocol())
}

// SeesAllData reports whether a key may be shown the data of every keyspace.
func (x *Executor) SeesAllData(key auth.PublicKey) bool { return x.authority().seesAllData(key) }

// Serves reports whether the group serves a keyspace.
func (x *Executor) Serves(keyspace []byte) bool {
	_, served := x.authority().serves(keyspace)
	return served
}

// Owns reports whether a request is for this group.
func (x *Executor) Owns(q *message.Request) bool {
	if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
		id, _ := control.PeekRequest(q)
		return id == x.epoch.Config.Group
	}
	return x.Serves(q.Keyspace)
}

// allowed reports whether a request's client may send it. Changes of the
// cluster prove themselves, and members may bring them too.
func (x *Executor) allowed(q *message.Request) bool {
	return x.Listed(q.Client) || bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) && slices.Contains(x.epoch.Config.Members, q.Client)
}

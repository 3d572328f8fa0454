package host

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/host/offline"
	"github.com/tagma-db/tagma/internal/host/reads"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/machine"
)

// Plane is the interface between a Host and the control plane of its node. It is made
// of internal types and is not meant for applications.
//
// The Plane of a Remains is Retired, and has no part in serving: do not call Prove,
// ShareCopies, TakeTraffic, or a method that begins with On or Set, other than SetJournal.
type Plane struct {
	state  *localState
	exec   *exec.Executor
	reader *reads.Server
	local  *local.Policy // nil for a Remains
	h      *Host         // nil for a Remains
}

// Plane returns the host's Plane.
func (h *Host) Plane() Plane { return Plane{h.state, h.exec, h.reader, h.local, h} }

// Plane gives Tagma's recovery tools access to the state. It is not meant for applications.
func (r *Remains) Plane() Plane {
	reader := reads.New(r.exec, new(local.Accounts), nil) // with a fresh budget, because a Remains has no rounds
	return Plane{state: r.state, exec: r.exec, reader: reader}
}

// State returns the executed control state, or nil.
func (p Plane) State() *group.State { return p.exec.Control() }

// Env returns read access to the executed rows, until the end of the round.
func (p Plane) Env() *group.Env {
	e := p.exec.Env()
	if p.h != nil {
		e.Time, e.Present = max(e.Time, p.h.wall), p.h.wall
	}
	return e
}

// SweepDue returns the part of Host.Due that is for deleting expired sessions.
func (p Plane) SweepDue() int64 { return p.exec.SweepDue() }

// Keyspace returns the machine's rows of a keyspace in a Remains, for reading, and its size.
func (p Plane) Keyspace(name []byte) (machine.Rows, control.KeyspaceUsage) {
	return p.exec.Keyspace(name)
}

// Keyspaces returns those of a Remains that store something, by ascending hash.
func (p Plane) Keyspaces() []control.KeyspaceUsage { return p.exec.Keyspaces() }

// Restoring returns the keyspaces of a Remains whose restore is unfinished.
func (p Plane) Restoring() []string { return p.exec.Restoring() }

// NextMembers returns the digest of the next configuration if the state has ended its epoch, or else zero.
func (p Plane) NextMembers() (next wire.Digest) {
	if p.exec.Over() {
		next = p.state.Next
	}
	return next
}

// Changes rises when State, the epoch or the stable checkpoint may have changed.
func (p Plane) Changes() uint64 {
	return p.state.Changes() + p.state.checkpoints.changes + p.exec.Epoch().Config.Epoch
}

// SetWall replaces the wall-clock time that Begin gave, for the rest of the round.
func (p Plane) SetWall(wall int64) {
	p.h.wall = wall
	p.h.step(pbft.Clock{Now: p.h.now, Wall: wall})
}

// SetManyCallers is pbft.Replica.SetManyCallers, until the end of the epoch.
func (p Plane) SetManyCallers(many bool) {
	if !p.Retired() {
		p.h.replica.SetManyCallers(many)
	}
}

// SetBusy is pbft.Replica.SetBusy, until the end of the epoch.
func (p Plane) SetBusy(busy bool) {
	if !p.Retired() {
		p.h.replica.SetBusy(busy)
	}
}

// TakeTraffic returns how many operations the replica has run since the last call, in all and
// by the position of their keyspace. Expensive ones count as several.
func (p Plane) TakeTraffic() (total int64, byPosition map[uint64]int64) {
	t := p.local.TakeTraffic()
	return t.Total, t.ByPosition
}

// OnWork names the function that is told, in cost units, of the work that a client causes beyond
// that of plain operations: scans, long results and proofs. It is called inside a round.
func (p Plane) OnWork(charge func(client auth.PublicKey, units int)) { p.local.OnWork(charge) }

// OnUse names the function that is told, inside a round, of each request and read that the machine has run.
func (p Plane) OnUse(used func(attribution.Use)) { p.local.OnUse(used) }

// OnStuckDeadline names the function that is told, inside a round, when the machine's Expire keeps
// leaving a keyspace due without doing any work.
func (p Plane) OnStuckDeadline(stuck func(keyspace []byte)) { p.local.OnStuckDeadline(stuck) }

// OnLimit names the function that is told, inside a round, whenever a client reaches a limit.
func (p Plane) OnLimit(reached func(control.Limit, auth.PublicKey)) { p.local.OnLimit(reached) }

// Renews reports whether a client's frame is a short request that only renews leases in this group.
func (p Plane) Renews(f *wire.Frame) bool {
	if p.Retired() || message.Kind(f.Kind) != message.KindRequest || !local.FitsRenewal(f) {
		return false
	}
	m, err := message.Decode(p.h.cfg, f)
	if err != nil {
		return false
	}
	q, _ := m.Request()
	return p.local.Renews(q) && p.Wants(q)
}

// SetShares is pbft.Replica.SetShares, from the next round on and for all epochs.
func (p Plane) SetShares(shares pbft.Shares) { p.h.shares = shares }

// SetContention names the function that says whether a client shares the node with others. Its long
// scans must then be ordered.
func (p Plane) SetContention(contended func(client auth.PublicKey) bool) {
	p.local.SetContention(contended)
}

// Retired reports whether the replica knows that it is no longer a member.
func (p Plane) Retired() bool { return p.h == nil || p.h.replica == nil }

// SetJournal changes Options.Journal and returns its previous value.
func (p Plane) SetJournal(size int) (previous int) {
	previous, p.state.journal = p.state.journal, size
	p.state.Rows.SetBufferBytes(size)
	if !p.Retired() {
		p.h.limitArchive()
	}
	return previous
}

// Turn returns the replica's distance from the primary in seats. It must not be Retired.
func (p Plane) Turn() int {
	h, n := p.h, len(p.h.cfg.Members)
	return (h.self + n - h.cfg.Primary(h.replica.View())) % n
}

// Wants reports whether a request is for this group, or a batch here waits for it.
func (p Plane) Wants(q *message.Request) bool {
	return p.exec.Owns(q) || !p.Retired() && p.h.replica.Awaits(q)
}

// Misses reports whether the replica would fetch the request with this digest from a peer.
func (p Plane) Misses(digest wire.Digest) bool {
	return !p.Retired() && p.h.replica.Misses(digest)
}

// Holds reports whether a request is pending here.
func (p Plane) Holds(q *message.Request) bool { return !p.Retired() && p.h.replica.Holds(q) }

// Checkpoint returns the closings from an epoch on, and the newest certificate.
func (p Plane) Checkpoint(epoch uint64) *control.Checkpoint {
	x := &control.Checkpoint{Closings: directory.Closings{First: epoch}}
	if cfg := p.exec.Epoch().Config; epoch < cfg.Epoch {
		x.Closings.List = readClosings(p.state.store, cfg.Group, epoch, cfg.Epoch, tellSize, tellBytes)
	}
	if c := p.state.checkpoints.certified(); c != nil {
		s, head := p.state.checkpoints.certificate, c.version.Head()
		x.Certificate = directory.Certificate{Epoch: s.Frames()[0].Epoch, Stable: s.Encode(), Record: head.Record, Path: head.ProveRecord()}
	}
	return x
}

// Fill turns the empty state of a Remains into the first state of a group that replaces
// a lost one. Equal arguments give an equal root. If writes may have been lost, the
// recorded client sessions expire.
func (p Plane) Fill(base *group.Base, policy *directory.Policy, lossy bool) error {
	p.offline().Fill(base, policy, lossy)
	return p.state.Err()
}

// Bump advances the versions of all keyspaces in the state of a Remains, in slots that no
// group has ordered. The state will run under a protocol version, which an upgrade may not
// have brought to this group yet. Equal states and arguments give an equal root.
func (p Plane) Bump(m machine.Bumper, b machine.Bump, version int) error {
	if err := protocol.MachineRangeOf(m).Check(p.exec.MachineVersion()); err != nil {
		return err
	}
	p.offline().Bump(m, b, version)
	return p.state.Err()
}

// RaiseMachineVersion is like Bump for the version of the machine's logic. A state that has it keeps
// its slot and its root. protocolVersion must be at least 6.
func (p Plane) RaiseMachineVersion(protocolVersion, machineVersion int) error {
	p.offline().RaiseMachineVersion(protocolVersion, machineVersion)
	return p.state.Err()
}

// RaiseProtocol is like Bump for the protocol version. A state that has it keeps its slot and its root.
func (p Plane) RaiseProtocol(version int) error {
	p.offline().RaiseProtocol(version)
	return p.state.Err()
}

// CancelRestores is like Bump, and empties the keyspaces that Restoring returns.
func (p Plane) CancelRestores() error {
	p.offline().CancelRestores()
	return p.state.Err()
}

// ReplaceOperators is like Bump, and lets one new operator approve a cluster that starts from the state.
func (p Plane) ReplaceOperators(o directory.Operator) error {
	p.offline().ReplaceOperators(o)
	return p.state.Err()
}

// EditKeyspaces is like Bump for another change of the machine's rows. If edit writes nothing,
// the state keeps its slot and its root.
func (p Plane) EditKeyspaces(edit func(machine.Rows)) error {
	p.offline().EditKeyspaces(edit)
	return p.state.Err()
}

// EditNamed is EditKeyspaces for some keyspaces, in the order of their names in the list.
func (p Plane) EditNamed(names []string, edit func(name string, rows machine.Rows)) error {
	p.offline().EditNamed(names, edit)
	return p.state.Err()
}

func (p Plane) offline() offline.State { return offline.New(p.exec, &p.state.State, p.saveSlot) }

// saveSlot saves a slot that no group has ordered.
func (p Plane) saveSlot() {
	p.state.checkpoint(true)
	p.state.Rows.SaveUpTo(p.state.Seq)
	p.state.checkpoints.releaseAll()
}

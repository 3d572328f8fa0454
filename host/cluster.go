package host

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// controlState caches the group's replicated control state, which exists from protocol 2 on.
type controlState struct {
	state   *group.State // nil: it must be loaded from the rows
	changes uint64       // rises whenever it may have changed
}

// reset is called when the rows jump to another slot.
func (c *controlState) reset() { c.state, c.changes = nil, c.changes+1 }

// controlled returns the control state, or nil if the group has none or the rows are partial.
func (h *Host) controlled() *group.State {
	if h.state.partial {
		return nil
	}
	if h.control.state == nil && h.o.Founding != nil && h.Protocol() > protocol.Oldest {
		e := h.env(&tracked{store: h.rows})
		h.control.state = group.Load(e, h.o.Founding)
		h.jobs.fail(h.control.state.CheckOrigin(e))
		h.control.changes++
	}
	return h.control.state
}

func (h *Host) env(t *tracked) *group.Env {
	return &group.Env{Control: t.scopeOf(internalHashes[1], partMachine), All: &scoped{t: t, store: t.store, prefix: []byte{spacePartition}},
		Epoch: directory.Epoch{Config: h.cfg, Members: h.conf}, Seq: h.state.seq, Time: h.state.time, Present: t.present, Protocol: h.Protocol(), Verifier: h.o.Verifier}
}

// beginControl starts the control state's slot, if there is such a state.
func (h *Host) beginControl(t *tracked) {
	if t.control = h.controlled(); t.control != nil {
		t.env = h.env(t)
		t.control.Begin(t.env)
	}
}

// runTask takes one step of an operator's task, and returns the keyspace that it changed.
func (h *Host) runTask(t *tracked) (changed [][]byte) {
	if t.control == nil {
		return nil
	}
	task, pending := t.control.Task()
	if !pending {
		return nil
	}
	if m, ok := h.o.Machine.(machine.AccessResetter); ok && task.Kind == directory.ResetAccess {
		m.ResetAccess(t.metered(task.Keyspace))
	}
	t.control.Worked(task.Kind != directory.DeleteKeyspace || t.deleteKeyspace(h.o.Machine, sha256.Sum256(task.Keyspace)))
	return [][]byte{task.Keyspace}
}

// endControl ends the control state's slot and reports whether it needs a checkpoint.
func (h *Host) endControl(t *tracked, mayEnd bool) (boundary bool) {
	if t.control == nil {
		return false
	}
	out := t.control.End(t.env, mayEnd)
	if h.state.summary = t.control.Summary; out.Touched {
		h.control.changes++
		h.state.protocol, h.state.preparing = max(h.state.protocol, t.control.Policy.Protocol), t.control.Preparing(t.env)
	}
	if out.Next != nil {
		t.env.Control.Set([]byte{rowConfiguration}, out.Next.Encode())
		h.state.next = out.Next.Digest()
	}
	if out.Boundary {
		h.dueAfter = 0
		h.dropRefusedWatchers()
	}
	return out.Boundary
}

// newCall returns the parts of a call that reads and ordered operations share.
func (h *Host) newCall(keyspace []byte, client auth.PublicKey, version int) machine.Call {
	call := machine.Call{Keyspace: keyspace, Principal: client, Protocol: version}
	if s := h.controlled(); s != nil && version > protocol.Oldest {
		call.Limits, call.Delegate = s.Policy.Settings.Limits(), s.Policy.Client(client).Has(directory.Delegate)
		call.Floor = s.Floor()
	}
	return call
}

// orderedCall returns the call of a request in the current slot.
func (h *Host) orderedCall(t *tracked, q *pbft.Request) machine.Call {
	call := h.newCall(q.Keyspace, q.Client, t.protocol)
	if call.Seq, call.Time = h.state.seq, h.state.time; t.control != nil {
		call.Time = t.control.CallTime(q.Keyspace, call.Time)
		call.Seq, call.LeaseLag = call.Seq+t.control.SeqOffset, call.Time-h.deadlineTime(q.Keyspace)
	}
	return call
}

// Plane is the interface between a Host and the control plane of its node. It is made
// of internal types and is not meant for applications.
type Plane struct{ h *Host }

// Plane returns the host's Plane.
func (h *Host) Plane() Plane { return Plane{h} }

// State returns the executed control state, or nil.
func (p Plane) State() *group.State { return p.h.controlled() }

// Env returns read access to the executed rows, until the end of the round.
func (p Plane) Env() *group.Env {
	e := p.h.env(&tracked{store: p.h.rows})
	e.Time, e.Present = max(e.Time, p.h.wall), p.h.wall
	return e
}

// Changes rises when State, the epoch or the stable checkpoint may have changed.
func (p Plane) Changes() uint64 { return p.h.control.changes + p.h.cfg.Epoch }

// Retired reports whether the replica knows that it is no longer a member.
func (p Plane) Retired() bool { return p.h.replica == nil }

// SetJournal changes Options.Journal and returns its previous value.
func (p Plane) SetJournal(size int) (previous int) {
	previous, p.h.o.Journal = p.h.o.Journal, size
	p.h.rows.SetBufferBytes(size)
	return previous
}

// Turn returns the replica's distance from the primary in seats. It must not be Retired.
func (p Plane) Turn() int {
	h, n := p.h, len(p.h.cfg.Members)
	return (h.self + n - h.cfg.Primary(h.replica.View())) % n
}

// Wants reports whether a request is for this group, or a batch here waits for it.
func (p Plane) Wants(q *pbft.Request) bool {
	return p.h.owns(q) || p.h.replica != nil && p.h.replica.Awaits(q)
}

// Misses reports whether the replica would fetch the request with this digest from a peer.
func (p Plane) Misses(digest wire.Digest) bool {
	return p.h.replica != nil && p.h.replica.Misses(digest)
}

// Holds reports whether a request is pending here.
func (p Plane) Holds(q *pbft.Request) bool { return p.h.replica != nil && p.h.replica.Holds(q) }

// Checkpoint returns the closings from an epoch on, and the newest certificate.
func (p Plane) Checkpoint(epoch uint64) *control.Checkpoint {
	h := p.h
	x := &control.Checkpoint{Closings: directory.Closings{First: epoch}}
	if epoch < h.cfg.Epoch {
		x.Closings.List = h.closings(epoch, tellSize, tellBytes)
	}
	if s := h.checkpoints.certificate; s != nil {
		if c := h.checkpoints.at(uint64(s.Seq)); c != nil && c.root == s.Root {
			head := c.version.Head()
			x.Certificate = directory.Certificate{Epoch: s.Frames()[0].Epoch, Stable: s.Encode(), Record: head.Record, Path: head.ProveRecord()}
		}
	}
	return x
}

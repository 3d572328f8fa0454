package offline

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// A Mending follows the slots after its state as their exec.Supervisor.
//
// A loss.Mended confines a loss to its keyspace. But transactions, splits, moves and restores connect keyspaces,
// and their course depends on the rows. If it changed, acknowledged writes to other keyspaces would be missing,
// and nothing could name their keys. So
//
//  1. a split that involves a damaged keyspace is held. Its shards go on serving, which is right until the log
//     shows that the old group had come to use their children;
//  2. in that case, and wherever else the loss could spread, the Mending fails with loss.ErrUnlistable.
//
// For example, a split has run into the damaged block, and the log has 50 more puts to its shard. They all run,
// and the new cluster splits the shard later. With a put to a child among them, the recovery is refused.

// Err returns why the state must not be used, which wraps loss.ErrUnlistable, or nil.
func (m *Mending) Err() error { return m.err }

// refuse keeps the first reason. The keyspace's name may be empty.
func (m *Mending) refuse(keyspace []byte, reason string) {
	subject := "a keyspace"
	if len(keyspace) > 0 {
		subject = fmt.Sprintf("keyspace %q", keyspace)
	}
	if m.err == nil {
		m.err = fmt.Errorf("%w, because %s %s", loss.ErrUnlistable, subject, reason)
	}
}

const (
	beingRestored = "was being restored, and is damaged"
	beingMoved    = "was moving between groups, and is damaged"
	beingSplit    = "may have split after the damaged state was saved"
)

// keyspace returns nil unless the state is known to have lost rows of a keyspace.
func (m *Mending) keyspace(name []byte) *mendedKeyspace { return m.keyspaces[sha256.Sum256(name)] }

// Enter implements exec.Supervisor. A keyspace that lies wholly in a lost span shows only now.
func (m *Mending) Enter(e exec.Editor, keyspace []byte) (damaged bool) {
	hash := sha256.Sum256(keyspace)
	if m.keyspaces[hash] == nil && m.repair.Hides(hash) {
		m.mendKeyspace(e, hash, func() {})
	}
	return m.keyspaces[hash] != nil
}

// Admitted implements exec.Supervisor.
func (m *Mending) Admitted(a exec.Admission) {
	if m.split.order != nil && a.Runs && m.passesSplit(a) {
		m.refuse(m.split.shard, beingSplit)
	}
	k := m.keyspace(a.Request.Keyspace)
	if k == nil || k.machine == nil || !k.SessionsHidden || !a.Lapsed {
		return
	}
	rows, call := a.Call()
	a.Request.Each(func(op []byte) { // its session only seems to have expired, so it may have run
		call.Op = op
		k.machine.Doubt(rows, call)
		m.gaveUp(k, rows, call)
	})
}

// Repeat implements exec.Supervisor.
func (m *Mending) Repeat(rows machine.Rows, call machine.Call, execute func() ([]byte, message.ReplyStatus)) (
	result []byte, status message.ReplyStatus, certain bool) {
	k := m.keyspace(call.Keyspace)
	status = message.Refused
	certain = k.machine != nil && k.machine.Repeat(rows, call, func() []byte {
		result, status = execute()
		return append([]byte{}, result...)
	})
	if status == message.OverQuota && k.altered && !m.atSharedQuota(call.Keyspace) {
		k.machine.Doubt(rows, call) // the old group may have freed more space
		certain = false
	}
	if !certain {
		m.gaveUp(k, rows, call)
	} else if k.LedgerLost && m.isPart(call.Keyspace, call.Op) {
		m.refuse(call.Keyspace, "has lost the records by which it accepts transactions across keyspaces")
	}
	return result, status, certain
}

func (m *Mending) atSharedQuota(keyspace []byte) bool {
	s := m.of.x.Control()
	return s != nil && s.Policy.Quotas.Blocking(keyspace) != nil
}

// BeforeExpire implements exec.Supervisor.
func (m *Mending) BeforeExpire(keyspace []byte, rows machine.Rows, time int64) {
	if guard, ok := m.keyspace(keyspace).machine.(loss.ExpiryGuard); ok {
		guard.BeforeExpire(rows, time)
	}
}

// Commit implements exec.Supervisor.
func (m *Mending) Commit(rows machine.Rows, call machine.Call, commit func()) {
	if k := m.keyspace(call.Keyspace); k.machine != nil {
		k.machine.Repeat(rows, call, func() []byte {
			commit()
			return nil
		})
	}
}

// gaveUp follows an operation whose effect is unknown. If it has met a lock, it has also kept parts of transactions out.
func (m *Mending) gaveUp(k *mendedKeyspace, rows machine.Rows, call machine.Call) {
	k.altered = true
	if l := twophase.Of(rows, false); l != nil && l.Locked() || m.isPart(call.Keyspace, call.Op) {
		m.refuse(call.Keyspace, "has lost data on which a transaction across keyspaces may have depended")
	}
}

func (m *Mending) isPart(keyspace, op []byte) bool {
	parts, ok := m.of.x.Machine.(twophase.Machine)
	return ok && parts.PartLinks(keyspace, op) > 0
}

// heldSplit is the group's split, once it is held.
type heldSplit struct {
	order      directory.Split
	shard      []byte // the name of its current shard, if that is known
	task, move uint64 // the group's last ones
}

// HoldsSplit implements exec.Supervisor.
func (m *Mending) HoldsSplit(s exec.SplitProgress) bool {
	if m.split.order != nil {
		return true
	}
	state := m.of.x.Control()
	order, task, _ := state.Split()
	if s.Task != task {
		s = exec.SplitProgress{}
	} else if s.Next == len(order) && !s.Building {
		return false // no shard is left whose names or timing could change
	}
	order = order[max(s.Next-1, 0):]
	isDamaged := func(x directory.SplitShard) bool {
		lo := binary.BigEndian.AppendUint64([]byte{engine.SpaceRows}, uint64(x.Key))
		return m.damage.Touches(lo, slices.Concat(lo, bytes.Repeat([]byte{0xff}, sha256.Size)))
	}
	isMended := func(name []byte) bool { return m.keyspace(name) != nil }
	damaged := m.repair.SplitLost || slices.ContainsFunc(order, isDamaged) || slices.ContainsFunc(s.Names, isMended)
	if len(order) == 0 || !damaged {
		return false
	}
	if m.split.order, m.split.task, m.split.move = order, task, state.Status.Move; len(s.Names) > 0 {
		m.split.shard = s.Names[0]
	}
	if slices.ContainsFunc(order, func(x directory.SplitShard) bool { return x.Delete || x.Reset }) {
		m.refuse(m.split.shard, "was splitting when operators deleted it or reset its access rules")
	}
	return true
}

// passesSplit reports whether a request may be for a child of a held split, or is a part that the split may have refused.
func (m *Mending) passesSplit(a exec.Admission) (passes bool) {
	q := a.Request
	if slices.ContainsFunc(m.split.order, func(x directory.SplitShard) bool { return x.Key == directory.KeyOf(q.Keyspace) }) {
		q.Each(func(op []byte) { passes = passes || m.isPart(q.Keyspace, op) })
		return passes
	}
	return a.Vacant()
}

// Executed implements exec.Supervisor. It also reviews the saved state.
func (m *Mending) Executed(e exec.Editor, changed [][]byte) {
	s := m.of.x.Control()
	if s == nil {
		return
	}
	if h := &m.split; h.order != nil && (s.Orders.Task.Number > h.task || s.Status.Move != h.move) { // they may name a child
		m.refuse(h.shard, beingSplit)
	}
	if _, restores := s.Orders.Task.Restore(); restores && m.restoreLost && s.Orders.Task.Number > m.tasksDone {
		m.refuse(nil, beingRestored)
	}
	for _, name := range changed {
		hash := sha256.Sum256(name)
		if k := m.keyspaces[hash]; k != nil && k.altered && e.RestoreState(hash) != k.Restore {
			m.refuse(name, beingRestored)
		}
	}
	m.reviewMove(s)
}

// reviewMove refuses if damaged rows are copied to another group, or are one side's incomplete copy.
func (m *Mending) reviewMove(s *group.State) {
	if s.Status.Phase == directory.Clean {
		return
	}
	ranges := s.Orders.Move.Ranges
	if s.Status.Phase != directory.Sending {
		ranges = ranges.Without(s.Served())
	}
	for _, hash := range m.mendedHashes() {
		if !m.keyspaces[hash].Internal && ranges.Has(uint64(binary.BigEndian.Uint32(hash[:]))) {
			m.refuse(m.keyspaces[hash].Name, beingMoved)
		}
	}
	for _, r := range ranges {
		lo := binary.BigEndian.AppendUint32([]byte{engine.SpaceRows}, uint32(r.Lo))
		last := binary.BigEndian.AppendUint32([]byte{engine.SpaceRows}, uint32(r.Hi-1))
		if m.damage.Hides(lo, append(last, bytes.Repeat([]byte{0xff}, sha256.Size)...)) {
			m.refuse(nil, beingMoved)
		}
	}
}

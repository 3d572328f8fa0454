package exec

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// This file has the hooks with which a Mending follows the slots after its state. In a running group their
// receivers are nil, and they do nothing.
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

// keyspace returns nil unless the state has lost rows of a keyspace. One that lies wholly in a lost span shows only now.
func (m *Mending) keyspace(t *tracked, name []byte) *mendedKeyspace {
	if m == nil {
		return nil
	}
	hash := sha256.Sum256(name)
	k := m.keyspaces[hash]
	if k == nil && m.damage.Hides(prefixOf(hash, partSessions), prefixOf(hash, partMachine+1)) {
		cost := t.cost
		k = m.mendKeyspace(t, hash, func() {})
		t.cost = cost
	}
	return k
}

// execute is executeLimited in a keyspace that may be damaged. k may be nil.
func (k *mendedKeyspace) execute(m machine.Machine, rows *scoped, call machine.Call) ([]byte, message.ReplyStatus) {
	if k == nil {
		return executeLimited(m, rows, call)
	}
	return k.repeat(m, rows, call)
}

// repeat is a function of its own, because what its closure uses is allocated on entry.
func (k *mendedKeyspace) repeat(m machine.Machine, rows *scoped, call machine.Call) (result []byte, status message.ReplyStatus) {
	t := rows.t
	cost, replaced := t.cost, t.replaced
	status = message.Refused
	certain := k.machine != nil && k.machine.Repeat(rows, call, func() []byte {
		result, status = executeLimited(m, rows, call)
		return append([]byte{}, result...)
	})
	if status == message.OverQuota && k.altered && !rows.usage.blocked { // the old group may have freed more space
		k.machine.Doubt(rows, call)
		certain = false
	}
	if !certain {
		t.cost, t.replaced = cost, replaced // or the slot would postpone requests that it has executed
		k.gaveUp(rows, call)
	} else if k.ledgerLost && k.of.isPart(call.Keyspace, call.Op) {
		k.of.refuse(call.Keyspace, "has lost the records by which it accepts transactions across keyspaces")
	}
	return result, status
}

// expire is machine.Timed.Expire in a keyspace that may be damaged. k may be nil.
func (k *mendedKeyspace) expire(m machine.Timed, rows *scoped, time int64) {
	var guard loss.ExpiryGuard
	if k != nil {
		guard, _ = k.machine.(loss.ExpiryGuard)
	}
	if guard != nil {
		cost := rows.t.cost
		guard.BeforeExpire(rows, time)
		rows.t.cost = cost
	}
	m.Expire(rows, time)
}

// gaveUp follows an operation whose effect is unknown. If it has met a lock, it has also kept parts of transactions out.
func (k *mendedKeyspace) gaveUp(rows *scoped, call machine.Call) {
	k.altered = true
	if l := rows.Ledger(false); l != nil && l.Locked() || k.of.isPart(call.Keyspace, call.Op) {
		k.of.refuse(call.Keyspace, "has lost data on which a transaction across keyspaces may have depended")
	}
}

func (m *Mending) isPart(keyspace, op []byte) bool {
	parts, ok := m.x.Machine.(twophase.Machine)
	return ok && parts.PartLinks(keyspace, op) > 0
}

// commitPart is twophase.Machine.CommitPart in a keyspace that may be damaged. k may be nil.
func (k *mendedKeyspace) commitPart(m twophase.Machine, rows *scoped, call machine.Call, second int64) {
	if k == nil {
		m.CommitPart(rows, call, second)
	} else if k.machine != nil {
		k.repeatCommit(m, rows, call, second)
	}
}

func (k *mendedKeyspace) repeatCommit(m twophase.Machine, rows *scoped, call machine.Call, second int64) {
	k.machine.Repeat(rows, call, func() []byte {
		m.CommitPart(rows, call, second)
		return nil
	})
}

// admitted follows admitRequest. k is the request's keyspace if that is damaged. m may be nil.
func (m *Mending) admitted(t *tracked, k *mendedKeyspace, q *message.Request, s *session) {
	if m == nil {
		return
	}
	if m.split.order != nil && s.verdict == verdictRun && m.passesSplit(t, q) {
		m.refuse(m.split.shard, beingSplit)
	}
	if k == nil || k.machine == nil || !k.sessions.hidden || !s.fresh || s.status != message.Expired {
		return
	}
	call, rows, cost := m.x.authority().orderedCall(t, q), t.metered(q.Keyspace), t.cost
	q.Each(func(op []byte) { // its session only seems to have expired, so it may have run
		call.Op = op
		k.machine.Doubt(rows, call)
		k.gaveUp(rows, call)
	})
	t.cost = cost
}

// heldSplit is what a Mending knows of the group's split.
type heldSplit struct {
	progress splitting // in the saved state
	lost     bool      // that row may be lost

	// Once the split is held.
	order      directory.Split
	shard      []byte // the name of its current shard, if that is known
	task, move uint64 // the group's last ones
}

// readTask notes what the saved state has of a split or a staged restore.
func (m *Mending) readTask(t *tracked) {
	k := m.part(t, internalHashes[1], partMachine, nil)
	if raw, ok := k.Rows.Get(splitKey); ok {
		codec.MustDecode(bytes.Clone(raw), &m.split.progress)
	}
	if s := m.x.Control(); s != nil {
		_, _, splits := s.Split()
		_, restores := s.Restore()
		m.tasksDone = s.Status.Task
		m.split.lost, m.restoreLost = splits && k.Damage.Lacks(splitKey), restores && k.Damage.Lacks(restoreTaskKey)
	}
}

// holdsSplit reports whether the group's split, which has come as far as s says, must take no step. m and s may be nil.
func (m *Mending) holdsSplit(s *splitting) bool {
	if m == nil || m.split.order != nil {
		return m != nil
	}
	state := m.x.Control()
	order, task, _ := state.Split()
	if s == nil || s.task != task {
		s = &splitting{}
	} else if s.next == len(order) && (s.stage == stageCleaning || s.stage == stageChoosing) {
		return false // no shard is left whose names or timing could change
	}
	order = order[max(s.next-1, 0):]
	isDamaged := func(x directory.SplitShard) bool {
		lo := binary.BigEndian.AppendUint64([]byte{spacePartition}, uint64(x.Key))
		return m.damage.Touches(lo, slices.Concat(lo, bytes.Repeat([]byte{0xff}, sha256.Size)))
	}
	isMended := func(name []byte) bool { return m.keyspaces[sha256.Sum256(name)] != nil }
	if len(order) == 0 || !m.split.lost && !slices.ContainsFunc(order, isDamaged) && !slices.ContainsFunc(s.names, isMended) {
		return false
	}
	if m.split.order, m.split.task, m.split.move = order, task, state.Status.Move; len(s.names) > 0 {
		m.split.shard = s.names[0]
	}
	if slices.ContainsFunc(order, func(x directory.SplitShard) bool { return x.Delete || x.Reset }) {
		m.refuse(m.split.shard, "was splitting when operators deleted it or reset its access rules")
	}
	return true
}

// passesSplit reports whether a request may be for a child of a held split, or is a part that the split may have refused.
func (m *Mending) passesSplit(t *tracked, q *message.Request) (passes bool) {
	if slices.ContainsFunc(m.split.order, func(x directory.SplitShard) bool { return x.Key == directory.KeyOf(q.Keyspace) }) {
		q.Each(func(op []byte) { passes = passes || m.isPart(q.Keyspace, op) })
		return passes
	}
	cost := t.cost
	passes = t.storedUsage(q.Keyspace).unborn || t.scope(q.Keyspace, partMachine).empty()
	t.cost = cost
	return passes
}

// review follows the saved state and each slot, which may have changed some keyspaces. m may be nil.
func (m *Mending) review(t *tracked, changed [][]byte) {
	if m == nil || m.x.Control() == nil {
		return
	}
	s := m.x.Control()
	if _, _, splits := s.Split(); splits && t.control == nil { // in a slot, runTask has asked
		m.holdsSplit(&m.split.progress)
	}
	if h := &m.split; h.order != nil && (s.Orders.Task.Number > h.task || s.Status.Move != h.move) { // they may name a child
		m.refuse(h.shard, beingSplit)
	}
	if _, restores := s.Orders.Task.Restore(); restores && m.restoreLost && s.Orders.Task.Number > m.tasksDone {
		m.refuse(nil, beingRestored)
	}
	for _, name := range changed {
		hash := sha256.Sum256(name)
		if k := m.keyspaces[hash]; k != nil && k.altered && t.restoreState(hash) != k.restore {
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
		if !isInternal(hash) && ranges.Has(uint64(binary.BigEndian.Uint32(hash[:]))) {
			m.refuse(m.keyspaces[hash].name, beingMoved)
		}
	}
	for _, r := range ranges {
		lo, last := binary.BigEndian.AppendUint32([]byte{spacePartition}, uint32(r.Lo)), binary.BigEndian.AppendUint32([]byte{spacePartition}, uint32(r.Hi-1))
		if m.damage.Hides(lo, append(last, bytes.Repeat([]byte{0xff}, sha256.Size)...)) {
			m.refuse(nil, beingMoved)
		}
	}
}

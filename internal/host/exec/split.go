package exec

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/split"
	"github.com/tagma-db/tagma/machine"
)

const (
	namesPerSlot = 4096 // that are tried
	// copySlack is by how many bytes the copies of a shard may exceed twice its size.
	copySlack = 64 << 10
	// splitInterval is the agreed time, in milliseconds, in which one slot with requests takes a full
	// step. If each did, a request would wait for as many steps as there are slots ahead of it.
	splitInterval = 250
	// drainLimit is the running time, in milliseconds, for which a copied shard waits for its locks to end.
	drainLimit = 30_000
)

var splitKey = []byte{group.RowSplit}

// splitStage is where the split of one shard stands.
type splitStage uint8

const (
	stageChoosing splitStage = iota // the next shard of the order
	stageNaming
	stageCopying
	stageCleaning // the due index deletes the shard's data after the switch, or else the copies
	stageEnd
)

// splitting is a group's progress in a directory.Split (docs/internals/protocol/splits.md).
//
// Until the switch, the new keyspaces are marked as being deleted. That hides them from clients and
// proofs, and only this row keeps the deletion from running. However a split ends early, even by
// a recovery that drops the row, nothing is left of them.
type splitting struct {
	task    uint64
	next    int // the shard of the order to choose next
	stage   splitStage
	narrow  bool // that shard is to be halved only once
	levels  int
	names   [][]byte // by node of machine.Splitter; fewer than all while naming
	attempt uint64   // at a name
	copy    split.Copy
	drainBy int64 // not 0 once the copy is complete and the shard has locks: the running time at which to give up
}

func (s *splitting) Code(c *codec.Coder) {
	codec.Numbers(c, &s.task, &s.attempt)
	codec.Numbers(c, &s.next, &s.levels)
	codec.Enum(c, &s.stage, stageEnd)
	c.Bools(&s.narrow)
	codec.List(c, &s.names, split.Nodes(directory.MaxSplitLevels), func(name *[]byte, c *codec.Coder) { c.Bytes(name, message.MaxKeyspace) })
	c.Bytes(&s.copy.Cursor, maxRowKey)
	codec.Numbers(c, &s.drainBy)
}

// builds reports whether a keyspace is a copy that is still needed. s may be nil.
func (s *splitting) builds(keyspace []byte) bool {
	return s != nil && (s.stage == stageNaming || s.stage == stageCopying) &&
		slices.ContainsFunc(s.names[1:], func(name []byte) bool { return bytes.Equal(name, keyspace) })
}

// purges reports whether a keyspace is the shard that has just split. One whose split was
// abandoned still serves, and its leases must not wait.
func (t *tracked) purges(keyspace []byte) bool {
	s := t.split
	return s != nil && s.stage == stageCleaning && bytes.Equal(s.names[0], keyspace) && t.usageOf(sha256.Sum256(keyspace)).purging
}

// SplitCounts is what a replica has done since it started. No result depends on it.
type SplitCounts struct {
	Switched    uint64 // shards that have split
	Abandoned   uint64 // splits whose copies were deleted instead
	CopiedBytes uint64
}

// Splits returns the counts.
func (x *Executor) Splits() SplitCounts { return x.splits }

// resumeSplit begins a slot. It has the writes to a shard that is being copied noted.
func (c *controlled) resumeSplit(t *tracked) {
	if _, _, ok := c.state.Split(); !ok {
		return
	}
	t.split = &splitting{}
	if raw, ok := t.env.Control.Get(splitKey); ok {
		codec.MustDecode(raw, t.split)
	}
	if s := t.split; len(s.names) > 0 {
		u := t.usageOf(sha256.Sum256(s.names[0]))
		if u.purging = s.stage == stageCleaning && len(c.x.Machine.(machine.Splitter).Children(t.scope(s.names[0], partMachine))) > 0; s.stage == stageCopying {
			u.copy, u.draining = &s.copy, s.drainBy != 0
		}
	}
}

// waitingSplit returns the split, if it has nothing to do but wait for locks.
func (c *controlled) waitingSplit() *splitting {
	_, task, ok := c.state.Split()
	if !ok {
		return nil
	}
	s := &splitting{}
	if raw, ok := c.x.env(c.x.track()).Control.Get(splitKey); ok {
		codec.MustDecode(raw, s)
	}
	if s.task != task || s.drainBy == 0 {
		return nil
	}
	if l := c.x.Ledger(s.names[0]); l == nil || !l.Locked() {
		return nil
	}
	return s
}

// firstDueBeside is nextDue without the copies of a split, which are always due, so that they
// are deleted if it does not finish.
func (c *controlled) firstDueBeside(s *splitting) int64 {
	for at, keyspace := range c.x.dueRows(c.x.track().scope(nil, partMachine), rowDueAt, 1<<62) {
		if !s.builds(keyspace) {
			return at
		}
	}
	return 0
}

// splitStep is one slot's work on a split.
type splitStep struct {
	*splitting
	t       *tracked
	state   *group.State
	machine machine.Splitter
	counts  *SplitCounts
	changed [][]byte
}

// runSplit takes one step, and returns the keyspaces whose versions or due times it has changed.
func (c *controlled) runSplit(t *tracked, order directory.Split, task uint64) (changed [][]byte) {
	m, ok := c.x.Machine.(machine.Splitter)
	if !ok {
		c.state.Worked(true)
		return nil
	}
	if t.split == nil {
		t.split = &splitting{}
	}
	s := splitStep{splitting: t.split, t: t, state: c.state, machine: m, counts: &c.x.splits}
	if s.task != task { // it is new, and cancels any split before it
		s.abandon()
		s.task, s.next, s.narrow = task, 0, false
	}
	if s.stage == stageCleaning && s.cleaned() {
		s.stage, s.names = stageChoosing, nil
	}
	done := s.stage == stageChoosing && s.next == len(order)
	switch {
	case done:
		t.env.Control.Delete(splitKey)
	case s.stage == stageChoosing:
		s.choose(order[s.next])
	case s.stage != stageCleaning:
		before := t.cost
		s.advance()
		t.report.deferred(DeferredWork{Keyspace: s.names[0], Cost: t.cost - before})
	}
	if c.state.Worked(done); !done {
		t.env.Control.Set(splitKey, codec.Encode(s.splitting))
	}
	return s.changed
}

// choose starts on a shard, or skips it if it cannot split.
func (s *splitStep) choose(order directory.SplitShard) {
	narrow := s.narrow
	s.next, s.narrow = s.next+1, false
	hash, found := s.t.nextKeyspace(binary.BigEndian.AppendUint64([]byte{spacePartition}, uint64(order.Key)))
	if !found || directory.ShardKey(binary.BigEndian.Uint64(hash[:])) != order.Key || isInternal(hash) {
		return
	}
	u := s.t.usageOf(hash)
	if _, served := s.state.Serves(u.name); !served || u.deleting {
		return
	}
	if order.Levels == 0 {
		s.passOn(order, u.name)
		return
	}
	shard, ok := shardOf(s.machine, s.t.scopeOf(hash, partMachine))
	if !ok || !s.state.MaySplit() {
		return
	}
	if s.levels = min(int(order.Levels), shard.Levels()); narrow {
		s.levels = 1
	}
	// Clients could otherwise know the names in advance, and occupy one after another.
	s.stage, s.names, s.attempt = stageNaming, [][]byte{u.name}, binary.BigEndian.Uint64(s.t.history[:])
}

// shardOf is machine.Splitter.Shard for the keyspaces whose children can have names.
func shardOf(m machine.Splitter, rows machine.Rows) (machine.Shard, bool) {
	shard, ok := m.Shard(rows)
	return shard, ok && len(shard.Name(1, 0)) <= message.MaxKeyspace
}

// passOn applies to the descendants of a shard what operators have ordered for it in mid-split.
// They are those of one split, because the group has had no other task or move since.
func (s *splitStep) passOn(order directory.SplitShard, shard []byte) {
	s.stage, s.names = stageCleaning, [][]byte{shard}
	for i := 0; i < len(s.names) && len(s.names) < split.Nodes(directory.MaxSplitLevels); i++ {
		if rows := s.t.metered(s.names[i]); !rows.usage.deleting {
			s.names = append(s.names, s.machine.Children(rows)...)
		}
	}
	resetter, resets := s.machine.(machine.AccessResetter)
	for _, name := range s.names[1:] {
		switch rows := s.t.metered(name); {
		case order.Delete:
			rows.DeleteKeyspace()
		case order.Reset && resets && !rows.usage.deleting:
			resetter.ResetAccess(rows)
		}
	}
	s.changed = s.names[1:]
}

// advance names the new keyspaces, or copies rows to them.
func (s *splitStep) advance() {
	parent := s.t.metered(s.names[0])
	parent.usage.copy = nil
	if parent.usage.deleting { // a client has dropped it
		s.abandon()
		return
	}
	switch shard, ok := s.machine.Shard(parent); {
	case !ok:
		s.abandon()
	case s.stage == stageNaming:
		s.findNames(shard)
	default:
		s.copyRows(shard)
	}
}

func (s *splitStep) abandon() {
	if s.stage == stageNaming || s.stage == stageCopying {
		s.stage, s.copy, s.drainBy = stageCleaning, split.Copy{}, 0
		s.counts.Abandoned++
	}
}

// findNames reserves names that hash into the group's ranges, at positions that no keyspace uses.
func (s *splitStep) findNames(shard machine.Shard) {
	for range namesPerSlot {
		s.attempt++
		name := shard.Name(len(s.names), s.attempt)
		if _, served := s.state.Serves(name); !served || s.occupied(directory.Position(name)) {
			continue
		}
		u := s.t.metered(name).usage
		u.deleting, u.unborn = true, true
		s.state.Inherit(s.t.env, name, s.names[0])
		s.names, s.changed = append(s.names, name), append(s.changed, name)
		if len(s.names) == split.Nodes(s.levels) {
			s.stage = stageCopying
			return
		}
	}
}

func (s *splitStep) occupied(position uint64) bool {
	at := func(hash wire.Digest) bool { return uint64(binary.BigEndian.Uint32(hash[:])) == position }
	hash, found := s.t.nextKeyspace(binary.BigEndian.AppendUint32([]byte{spacePartition}, uint32(position)))
	return found && at(hash) || slices.ContainsFunc(s.t.usages, func(u *usage) bool { return at(u.hash) })
}

func (s *splitStep) copyRows(shard machine.Shard) {
	tree, usages := make([]machine.Rows, len(s.names)), make([]*usage, len(s.names))
	for node, name := range s.names {
		rows := s.t.metered(name)
		tree[node], usages[node] = rows, rows.usage
	}
	budget := s.state.Policy.Settings.PageBytes / 4
	if s.t.yields {
		budget = 1 // the copy still outruns the slot's writes
	}
	copied, done := s.copy.Step(shard, tree, budget)
	s.counts.CopiedBytes += uint64(copied)
	var total int64
	for _, u := range usages[1:] {
		total += u.bytes
	}
	if s.copy.Overrun() || s.levels > 1 && total > 2*usages[0].bytes+copySlack { // most rows, such as leases, go to every leaf
		s.abandon()
		s.next, s.narrow = s.next-1, true
	} else if l := s.t.commits.ledger(usages[0], false); done && l != nil && l.Locked() {
		s.drain()
	} else if done {
		s.switchOver(shard, tree, usages)
	}
}

// drain keeps new transactions from a shard until the prepared ones have ended, whose writes
// would otherwise go to the pointer [I20].
func (s *splitStep) drain() {
	if now := s.state.Running(s.t.env.Time); s.drainBy == 0 {
		s.drainBy = now + drainLimit
	} else if now >= s.drainBy {
		s.abandon()
	}
}

// switchOver hands all routes of the shard to the leaves in one slot [I19]. Its sessions stay, so
// that a repeated request gets its first result and is not sent on to a leaf [I3].
func (s *splitStep) switchOver(shard machine.Shard, tree []machine.Rows, usages []*usage) {
	whole, quota := usages[0].bytes, s.state.Policy.Settings.QuotaBytes
	shard.Switch(tree, s.names)
	for _, u := range usages[1:] {
		if u.deleting, u.unborn = false, false; u.bytes >= whole-whole/8 {
			u.hold(quota)
		}
	}
	s.stage, s.copy, s.drainBy, s.changed = stageCleaning, split.Copy{}, 0, s.names
	s.state.Switched()
	s.counts.Switched++
}

// cleaned reports whether the rows that the split has made useless are gone, so that the
// group's next report will not count them. It waits for no deletion of a shard that has served:
// a client could drop one in every slot, and an interrupted restore looks like a deletion for ever.
func (s *splitStep) cleaned() bool {
	if slices.ContainsFunc(s.names[1:], func(name []byte) bool { return s.t.readUsage(sha256.Sum256(name)).unborn }) {
		return false
	}
	shard := s.t.metered(s.names[0])
	return shard.usage.deleting || len(s.machine.Children(shard)) == 0 || !s.t.stillPurges(s.machine, shard)
}

// stillPurges reports whether a shard that has split has data left to delete.
func (t *tracked) stillPurges(m machine.Splitter, rows machine.Rows) bool {
	if p, ok := m.(interface{ Purging(machine.Rows) bool }); ok && t.has(protocol.LoginExpiry) {
		return p.Purging(rows)
	}
	return m.Due(rows) != 0
}

// hold keeps a shard that its split has hardly made smaller from splitting for its size again until
// it has doubled. One route cannot be divided, and would otherwise be copied again and again.
func (u *usage) hold(quota int64) {
	if u.heldBelow = 2 * u.bytes; u.bytes < quota-quota/8 {
		u.heldBelow = min(u.heldBelow, quota)
	}
}

// History serves machine.HistoryOf.
func (s *scoped) History() int64 {
	if s.t.control == nil || !s.t.has(protocol.Splits) {
		return 0
	}
	return s.t.control.Policy.History()
}

// sizer implements group.Sizer.
type sizer struct {
	*tracked
	x *Executor
}

// Shard implements group.Sizer.
func (z sizer) Shard(hash wire.Digest) (directory.Shard, bool) {
	m, splits := z.x.Machine.(machine.Splitter)
	if !splits || !z.has(protocol.Splits) {
		return directory.Shard{}, false
	}
	u := z.readUsage(hash)
	if u.deleting || len(u.name) == 0 {
		return directory.Shard{}, false
	}
	shard, ok := shardOf(m, z.scopeOf(hash, partMachine))
	if !ok {
		return directory.Shard{}, false
	}
	return directory.Shard{Key: directory.KeyOf(u.name), Parts: max(1, shard.Parts()), Held: u.bytes < u.heldBelow || z.indivisible(shard, u)}, true
}

// routedShard is a machine.Shard that can tell whether a split would divide its bytes.
type routedShard interface {
	// OneRoute reports whether one route has all of them, apart from about twice slack.
	OneRoute(rows machine.Rows, slack int64) bool
}

// indivisible reports whether a shard is large enough to split, but has nearly all its bytes in one route.
func (z sizer) indivisible(shard machine.Shard, u *usage) bool {
	routed, ok := shard.(routedShard)
	if !ok || !z.has(protocol.UsefulSplits) {
		return false
	}
	policy := z.x.Control().Policy
	if u.bytes <= min(policy.ShardLimit(), policy.SplitFloor().Bytes) {
		return false
	}
	slack := min(u.bytes, policy.ShardLimit()) / 16
	if quota := policy.Settings.QuotaBytes; quota > 0 && u.bytes >= quota {
		slack = 0 // a split lets the other routes write again, however small they are
	}
	return routed.OneRoute(z.scopeOf(u.hash, partMachine), slack)
}

// Identify implements group.Namer. The copies are redundant until the switch, and then the shard's own data is.
func (z sizer) Identify(hash wire.Digest) (name []byte, redundant bool) {
	u, rows := z.readUsage(hash), z.scopeOf(hash, partMachine)
	m, splits := z.x.Machine.(machine.Splitter)
	return u.name, u.unborn || splits && !u.deleting && len(m.Children(rows)) > 0 && z.stillPurges(m, rows)
}

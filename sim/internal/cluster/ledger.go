package cluster

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// A row's key is the hash of its keyspace, a part and the rest; see package host.
const (
	partMachine = 1
	keyHead     = sha256.Size + 1
)

var clusterHash, dueHash wire.Digest = sha256.Sum256(pbft.ClusterKeyspace), sha256.Sum256(nil)

// ledger is a group's state after the newest slot that any of its replicas has executed.
type ledger struct {
	w      *world
	id     uint64
	slots  [][]byte       // the writes and record of each, from slot 1
	states []*group.State // after each slot, from slot 0
	time   int64
	own    *storage.MemRows                // the cluster keyspace
	rows   map[*keyspace]map[string]string // with their entries in the due index
	opened uint64                          // the last move that brought it ranges
	next   tentatives

	bytes   int64 // of all its keyspaces; see stored
	bytesAt int   // the number of slots for which that holds
}

func newLedger(w *world, id uint64) *ledger {
	l := &ledger{w: w, id: id, own: storage.NewMemRows(), rows: map[*keyspace]map[string]string{}}
	l.states = append(l.states, l.load())
	return l
}

func (l *ledger) load() *group.State {
	return group.Load(&group.Env{Control: l.own, Epoch: directory.Epoch{Config: &message.Config{Cluster: l.w.cluster(), Group: l.id}}}, l.w.founding)
}

func (l *ledger) state() *group.State { return l.states[len(l.states)-1] }

// rotations returns a statement for each key rotation that waits in group 0.
func (l *ledger) rotations() []control.Statement {
	return l.state().Rotations(&group.Env{Control: l.own})
}

// executed compares a slot with its first execution, or checks that first execution.
func (l *ledger) executed(n *node, seq uint64, record []byte, s *slot) {
	w, writes := l.w, s.writes.B
	if s.writes.Raw(record); seq <= uint64(len(l.slots)) {
		w.require(bytes.Equal(l.slots[seq-1], s.writes.B), "I1: node %d disagrees on slot %d of group %d", n.id, seq, l.id)
		return
	}
	w.Coverage["slots"]++
	r := wire.NewReader(record[8:])
	l.slots, l.time = append(l.slots, bytes.Clone(s.writes.B)), r.I64()
	before, touched := l.state(), l.apply(writes)
	l.states = append(l.states, l.load())
	l.checkControl(n, before, l.state())
	r.Raw(sha256.Size + 3*8)
	if next := r.Digest(); !next.IsZero() {
		if w.truth.dir.Version > 0 {
			w.truth.verify("next members", l.id, next[:])
		}
		w.reach("epoch closed", n, l.id)
	}
	if g := w.truth.dir.Group(l.id); g != nil && g.Origin.Protocol != 0 {
		version := int(r.U16())
		w.require(version >= g.Origin.Protocol, "upgrade: group %d was created at version %d, and runs %d", l.id, g.Origin.Protocol, version)
	}
	for _, x := range s.calls {
		if !w.tenant.owns(x.space) {
			w.truth.space(x.space).repeat(l, before, x)
		}
	}
	w.tenant.executed(s)
	l.checkTentatives(s.calls)
	w.truth.commits.check(n, l, touched)
	w.truth.restore.check(n, l, touched, s.calls)
	w.truth.shards.check(n, l, before, touched, s.calls)
	w.truth.watching.endSlot(n, l)
	for _, k := range w.truth.spaces {
		if slices.Contains(touched, k) {
			l.checkWrite(k, before)
		}
		k.checkOwner(l, before)
		k.followVersion(l)
	}
	w.truth.ranges.endSlot(n, l, s.calls)
	w.truth.stale.endSlot(l, touched, s.calls)
}

// apply returns the keyspaces that the writes have touched.
func (l *ledger) apply(writes []byte) (touched []*keyspace) {
	for r := wire.NewReader(writes); r.Left() > 0; {
		deleted, key, value := engine.Op(r.U8()) == engine.Delete, r.Bytes(wire.MaxFrame), r.Bytes(wire.MaxFrame)
		hash, rest := wire.Digest(key), key[keyHead:]
		if hash == dueHash {
			hash = sha256.Sum256(rest[1+8*min(rest[0], 1):])
		}
		switch {
		case l.w.tenant.owns(hash):
		case hash != clusterHash:
			l.w.truth.shards.discover(l, key, value)
			k := l.w.truth.space(hash)
			if touched = append(touched, k); l.rows[k] == nil {
				l.rows[k] = map[string]string{}
			}
			if l.rows[k][string(key)] = string(value); deleted {
				delete(l.rows[k], string(key))
			}
		case key[sha256.Size] != partMachine:
		case deleted:
			l.own.Delete(rest)
		default:
			l.own.Set(rest, value)
		}
	}
	return touched
}

func (l *ledger) checkControl(n *node, before, s *group.State) {
	w, t := l.w, &l.w.truth
	w.require(s.Status.Number >= before.Status.Number && s.Policy.Number >= before.Policy.Number, "I14: the control state of group %d went back", l.id)
	t.establish("status", l.id, codec.Encode(&s.Status))
	if version := s.Summary.Directory.Version; version > t.dir.Version {
		t.publish(n, version, directory.Changes(l.own, t.dir.Version))
	}
	l.checkReports(n, before, s)
	if s.Orders.Number != before.Orders.Number {
		t.verify("orders", l.id, codec.Encode(&s.Orders))
	}
	if s.Policy.Number != before.Policy.Number {
		t.verify("policy", 0, codec.Encode(s.Policy))
		w.reach("policy applied", n, l.id)
	}
	if s.Policy.Protocol != before.Policy.Protocol || s.Policy.MachineVersion() != before.Policy.MachineVersion() {
		w.reach("version applied", n, l.id)
	}
	if s.Summary.Served != before.Summary.Served {
		for _, other := range t.ledgers {
			w.require(other == l || slices.Equal(s.Served().Without(other.state().Served()), s.Served()), "I12: groups %d and %d serve the same range", l.id, other.id)
		}
	}
	m, role := cmp.Or(moveOf(s), moveOf(before)), "target"
	if m == nil {
		return
	}
	if m.Source == l.id {
		role = "source"
	}
	if s.Served().Size() > before.Served().Size() { // group 0 leaves this phase in the same slot
		l.opened = m.Number
		w.reach("target open", n, l.id)
	} else if s.Status.Move != before.Status.Move || s.Status.Phase != before.Status.Phase {
		w.reach(role+" "+s.Status.Phase.String(), n, l.id)
	} else if pages := s.Progress().Pages; pages > before.Progress().Pages {
		target := t.ledger(m.Target).state()
		w.require(target.Status.Phase != directory.Receiving || pages <= target.Progress().Pages, "I13: group %d dropped a page that its target lacks", l.id)
		w.reach(role+" page", n, l.id)
	}
}

func moveOf(s *group.State) *directory.Move {
	if s.Orders.Move.Number == 0 {
		return nil
	}
	return &s.Orders.Move
}

// checkWrite requires that the slot was entitled to change a keyspace.
func (l *ledger) checkWrite(k *keyspace, before *group.State) {
	w, m := l.w, cmp.Or(moveOf(l.state()), moveOf(before))
	clock, served := before.Serves(k.name)
	switch phase := l.state().Status.Phase; {
	case served:
		k.checkDue(l, clock)
	case m == nil || !m.Ranges.Has(directory.Position(k.name)) || phase == directory.Sealed:
		w.fail("I12: group %d wrote to %s, which it does not serve", l.id, k.name)
	case m.Source == l.id:
		w.require(w.truth.ledger(m.Target).opened == m.Number, "I15: source %d deleted %s before the target opened", l.id, k.name)
	case l.opened != m.Number && (phase == directory.Cleaning || phase == directory.Clean):
		w.require(m.SourceLost || k.owner != nil && w.truth.ledger(m.Source).state().Status.Phase != directory.Sending, "I15: target %d deleted %s before the source cancelled", l.id, k.name)
	}
}

package exec

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/split"
)

// usageKey is the key of a keyspace's usage row. It lies in the session part, so it
// moves with the keyspace.
var usageKey = []byte{0}

const (
	countRows = 8192     // rows of a keyspace that one slot counts
	maxRowKey = 64 << 10 // above the longest key that a machine may write
)

// usage accounts for the machine rows of one keyspace, from protocol version 2 on.
// A slot loads it once and writes it once. Rows that are older than the usage row are
// counted in key order, one step in each slot that uses the keyspace.
type usage struct {
	name     []byte // empty if no request has named the keyspace since the upgrade
	bytes    int64  // keys and values of the counted rows
	counted  bool   // all rows are counted
	cursor   []byte // until then, the rows below this key are
	deleting bool   // some rows are deleted; the machine must not see the others

	// From protocol version 3 on, and stored only if one is set.
	unborn    bool  // it is the unfinished copy of a shard, and deleting; see splitting
	heldBelow int64 // see hold
	transacts bool  // its twophase.Ledger is not empty

	// From protocol version 4 on: a staged restore has found it ready, and replaces it unless it is cancelled.
	enlisted bool

	hash       wire.Digest
	stored     []byte      // the row as it was loaded
	undo       *undoLog    // set while an operation runs that may be rolled back
	defragment bool        // this slot asked for a defragmentation
	copy       *split.Copy // set while a split copies the keyspace
	purging    bool        // it has split, and its bytes are about to be deleted
	discarded  bool        // it was unborn or had only fences, and this slot has deleted its last row
	ledger     *ledger     // nil until the slot needs it
	blocked    bool        // a quota that it shares with other keyspaces is reached
	policy     uint64      // the number of the one that blocked follows from
	draining   bool        // a split has copied it, and waits for its locks to end
}

func (u *usage) encode() []byte {
	w := wire.Writer{B: make([]byte, 0, 18+len(u.name)+len(u.cursor))}
	w.Bytes(u.name)
	w.I64(u.bytes)
	w.Bool(u.counted)
	w.Bytes(u.cursor)
	if u.unborn || u.heldBelow != 0 || u.transacts || u.enlisted {
		w.Bool(u.unborn)
		w.I64(u.heldBelow)
	}
	if u.transacts || u.enlisted {
		w.Bool(u.transacts)
	}
	if u.enlisted {
		w.Bool(true)
	}
	w.Bool(u.deleting) // proofs look for it in the last byte
	return w.B
}

// readUsage returns a copy of a keyspace's usage row.
func (t *tracked) readUsage(hash wire.Digest) *usage {
	u := &usage{hash: hash}
	if value, ok := t.scopeOf(hash, partSessions).Get(usageKey); ok {
		u.stored = bytes.Clone(value)
		r := wire.NewReader(u.stored)
		u.name, u.bytes, u.counted, u.cursor = r.Bytes(message.MaxKeyspace), r.I64(), r.Bool(), r.Bytes(maxRowKey)
		if r.Left() > 1 {
			u.unborn, u.heldBelow = r.Bool(), r.I64()
		}
		u.transacts = r.Left() > 1 && r.Bool()
		u.enlisted = r.Left() > 1 && r.Bool()
		if u.deleting = r.Bool(); r.Done() != nil {
			panic("exec: usage row does not decode")
		}
	}
	return u
}

// usageOf returns the slot's account of a keyspace, which saveUsage writes back.
func (t *tracked) usageOf(hash wire.Digest) *usage {
	i, loaded := t.findUsage(hash)
	if !loaded {
		t.usages = slices.Insert(t.usages, i, t.readUsage(hash))
		t.usages[i].count(t)
	}
	return t.usages[i]
}

func (t *tracked) findUsage(hash wire.Digest) (at int, loaded bool) {
	return slices.BinarySearchFunc(t.usages, hash, func(u *usage, hash wire.Digest) int { return bytes.Compare(u.hash[:], hash[:]) })
}

// metered returns the rows on which the machine may write to a keyspace.
func (t *tracked) metered(keyspace []byte) *scoped {
	rows := t.scope(keyspace, partMachine)
	if t.has(protocol.Metering) && !bytes.Equal(keyspace, pbft.ClusterKeyspace) {
		rows.usage = t.usageOf(wire.Digest(rows.prefix[1:]))
		rows.usage.name = keyspace
		if u := rows.usage; t.control != nil && u.policy != t.control.Policy.Number {
			u.policy, u.blocked = t.control.Policy.Number, t.control.Policy.Quotas.Blocking(keyspace) != nil
		}
	}
	return rows
}

// count takes one step over the rows that are not counted yet. It reads no values.
func (u *usage) count(t *tracked) {
	if u.counted {
		return
	}
	rows, left := t.scopeOf(u.hash, partMachine), countRows
	from, to := rows.bounds(u.cursor, nil)
	u.counted, u.cursor = true, nil
	t.store.Scan(from, to, false, func(key []byte, length int, _ func() []byte) bool {
		if key = key[len(rows.prefix):]; left <= 0 {
			u.counted, u.cursor = false, bytes.Clone(key)
			return false
		}
		u.bytes, left = u.bytes+int64(len(key)+length), left-passCost(key, 0)
		return true
	})
	t.cost += seekCost + countRows - left
}

// write changes one row and accounts for it.
func (s *scoped) write(op engine.Op, key, value []byte) {
	u := s.usage
	if u != nil && u.undo != nil {
		u.undo.record(s, op, key, value)
	}
	if u != nil && u.copy != nil && op == engine.Delete {
		u.copy.Delete(s, key)
	} else if u != nil && u.copy != nil {
		u.copy.Set(key, value)
	}
	old := s.t.write(op, s.key(key), value)
	if u != nil && (u.counted || bytes.Compare(key, u.cursor) < 0) {
		u.bytes += growth(op, key, value, old)
	}
}

// growth is the bytes that a write adds; old is the length of the value before, or engine.Absent.
func growth(op engine.Op, key, value []byte, old int) (n int64) {
	if op != engine.Delete {
		n = int64(len(key) + len(value))
	}
	if old != engine.Absent {
		n -= int64(len(key) + old)
	}
	return n
}

// saveUsage writes the usage rows that the slot has changed, and returns the keyspaces for
// which it has asked for a defragmentation.
func (x *Executor) saveUsage(t *tracked) (defragment []wire.Digest) {
	for _, u := range t.usages {
		if u.ledger != nil {
			t.saveLedger(u)
		}
		u.heldBelow = min(u.heldBelow, max(0, 2*u.bytes))
		if u.discarded && u.bytes == 0 && !u.transacts && !u.enlisted {
			t.scopeOf(u.hash, partSessions).Delete(usageKey)
		} else if row := u.encode(); !bytes.Equal(row, u.stored) {
			t.scopeOf(u.hash, partSessions).Set(usageKey, row)
		}
		if u.defragment {
			x.state.bytes += uint64(x.epoch.Config.Params.IntervalSize) // deletions reach the trees only at a boundary
			defragment = append(defragment, u.hash)
		}
	}
	t.usages = nil
	return defragment
}

// Defragment serves machine.Defragment.
func (s *scoped) Defragment() {
	if s.usage != nil {
		s.usage.defragment = true
	}
}

// deleting reports whether a keyspace is partly deleted. It does not see this slot's
// deletions before saveUsage.
func (t *tracked) deleting(keyspace []byte) bool { return t.storedUsage(keyspace).deleting }

// storedUsage is readUsage under any protocol version.
func (t *tracked) storedUsage(keyspace []byte) *usage {
	if !t.has(protocol.Metering) {
		return &usage{}
	}
	return t.readUsage(sha256.Sum256(keyspace))
}

// ValueLength is the length of what Get returns. It costs the same, but reads only the trees.
func (s *scoped) ValueLength(key []byte) int {
	length, _ := s.store.Length(s.key(key))
	s.t.cost += 1 + length/64
	return length
}

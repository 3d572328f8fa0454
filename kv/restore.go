package kv

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// While a keyspace is restored, its head is the tombstone of what it replaces.
//
//	restored head  59 → the head in the backup
const tagRestoredHead = 59

var restoredHeadKey = []byte{tagRestoredHead}

var _ machine.Restorer = Machine{}

// RestoreRow implements machine.Restorer. Times in the backup are of another lease clock, so
// each lease is stored as overdue, and FinishRestore records an outage that extends them all.
func (Machine) RestoreRow(rows machine.Rows, key, value []byte) {
	switch {
	case len(key) == 0, key[0] == tagDue, key[0] == tagChecks, key[0] == tagNote, key[0] == tagCount:
	case key[0] == tagGaps && !protocol.Has(machine.ProtocolOf(rows), protocol.StagedRestores):
	case key[0] == tagHead:
		rows.Set(restoredHeadKey, value)
	case key[0] == tagLease && len(key) == 1+8:
		l := decodeLease(int64(binary.BigEndian.Uint64(key[1:])), value)
		l.end, l.extended = 1, false
		l.write(rows, nil)
	default:
		rows.Set(key, value)
	}
}

// VerbatimRows returns the bounds of rows that RestoreRow stores as they are, and that nothing reads
// before FinishRestore. Replicas need not rewrite those that a backup shares with its target.
// The bounds affect state roots, so all replicas of a group must return the same.
func (Machine) VerbatimRows() (from, to []byte) { return []byte{tagVersion}, []byte{tagChange + 1} }

// FinishRestore implements machine.Restorer. The revision jumps as in a recovery, and so also
// passes those of a table's other shards, from which a watch may come. The history is compacted,
// because a watcher may have seen another one. From protocol version 4 on, it stays if the
// keyspace never had a key.
func (Machine) FinishRestore(rows machine.Rows, call machine.Call) {
	replaced := readHead(rows)
	rows.Delete(headKey)
	if value, ok := rows.Get(restoredHeadKey); ok {
		rows.Set(headKey, append([]byte(nil), value...))
		rows.Delete(restoredHeadKey)
	}
	saved := readHead(rows)
	s := newStore(rows, saved, call)
	s.revision = max(max(replaced.revision, saved.revision, s.floor)+2, int64(machine.BumpTarget(call.Time)))
	if s.shard == splitShard { // it deletes its history by itself
		s.compacted, s.swept = s.revision, position{s.revision, sweptAll}
	} else if replaced.revision == 1 && protocol.Has(s.protocol, protocol.StagedRestores) {
		next := s.revision
		s.revision = saved.revision
		s.skipTo(next)
		if orSweepDue(rows, 0) != 0 { // by the backup's clock
			s.scheduleSweep()
		}
	} else {
		_, _ = s.compact(Compact{Revision: s.revision}) // it cannot be compacted that far already
	}
	if s.shard != splitShard && earliestEnd(rows) != 0 {
		var w wire.Writer
		w.I64(s.now)
		w.I64(0)
		w.I64(s.now)
		rows.Set(leaseChecksKey, w.B)
	}
	s.raiseGeneration(s.revision)
	s.restoreTimeline(saved)
	s.commit(saved)
}

// HashAccess takes one step in hashing the users, roles and logins of a keyspace, and whether it has
// split. Replicas use it for a restore that keeps them. The first step takes zero values, each
// other takes the results of the one before, and the last returns an empty next.
func (Machine) HashAccess(rows machine.Rows, from []byte, sum wire.Digest) (next []byte, _ wire.Digest) {
	var w wire.Writer
	w.Raw(sum[:])
	if len(from) == 0 {
		h := readHead(rows)
		w.I64(h.rules)
		w.Bool(h.enabled)
		w.Bool(h.shard == splitShard)
		return []byte{tagRules, rulesUser}, sha256.Sum256(w.B)
	}
	end := []byte{tagLogin + 1}
	if from[0] == tagRules { // tokens follow the roles, and no restore keeps them
		end, next = []byte{tagRules, rulesRole + 1}, []byte{tagLogin}
	}
	expires := false
	rows.Scan(from, end, func(key, value []byte) bool {
		expires = key[0] == tagLogin && decodeLoginTerm(value).end != 0
		w.Bytes(key)
		w.Bytes(value)
		next = append(append([]byte(nil), key...), 0)
		return false
	})
	if expires { // no restore keeps such a login, so its renewal cancels none
		return next, sum
	}
	return next, sha256.Sum256(w.B)
}

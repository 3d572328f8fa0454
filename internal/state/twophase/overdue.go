package twophase

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// Times are milliseconds.
const (
	reviewPeriod = 250
	crowdedAfter = 1000 // the age from which parts are urged because they use up a bound, or prolong a hold
	overdueAfter = 2000 // without the answer that a keyspace with a quorum would have given

	maxSilent = 256
)

// outage is what a keyspace knows about others that do not answer.
type outage struct {
	reviewed int64    // the clocks at the last review
	overdue  int64    // prepared parts that count against MaxOverdue instead of the other bounds
	silent   []uint64 // hashes of the keyspaces for which overdue parts wait; at most maxSilent
}

func (o *outage) Code(c *codec.Coder) {
	codec.Numbers(c, &o.reviewed, &o.overdue)
	codec.List(c, &o.silent, maxSilent, codec.Number)
}

func shortHash(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}

// review finds the parts that wait for a lost group, so that they neither multiply nor use up
// the bounds of transactions that do not need it. It precedes the judgement of a part.
func (l *Ledger) review() {
	if l.prepared == 0 {
		l.silent = nil
	}
	if !l.Fair || !l.elapsed(l.reviewed, reviewPeriod) {
		return
	}
	l.reviewed, l.silent = l.Present, nil
	for _, r := range l.lockedFor(crowdedAfter) {
		if !l.unanswered(r) {
			if l.Held || l.prepared-l.overdue >= MaxPrepared/2 || l.preparedBy(r.client) >= MaxClientPrepared/2 {
				l.urge(r)
			}
			continue
		}
		if !r.overdue && r.client != [32]byte{} && l.overdue < MaxOverdue {
			r.overdue = true
			l.countOverdue(r, 1)
			l.write(r)
		}
		for _, peer := range r.awaited() {
			if hash := shortHash([]byte(peer)); !r.excused && len(l.silent) < maxSilent && !slices.Contains(l.silent, hash) {
				l.silent = append(l.silent, hash)
			}
		}
	}
}

// lockedFor returns the records that have held locks for at least so many milliseconds.
func (l *Ledger) lockedFor(millis int64) (old []*record) {
	if !l.Locked() {
		return nil
	}
	l.Rows.Scan([]byte{rowRecord}, []byte{rowRecord + 1}, func(key, value []byte) bool {
		if stage(value[0]) == announcing {
			return true
		}
		r := &record{id: idOf(key)}
		codec.MustDecode(value, r)
		if l.elapsed(r.since, millis) {
			old = append(old, r)
		}
		return true
	})
	return old
}

// unanswered reports whether a record would have ended by now if all its groups had quorums.
func (l *Ledger) unanswered(r *record) bool {
	return l.Time > r.id.Deadline+overdueAfter || r.urged != 0 && l.elapsed(r.urged, overdueAfter)
}

// countOverdue moves a part from its client's count to that of overdue parts, or with sign -1 back.
func (l *Ledger) countOverdue(r *record, sign int64) {
	l.overdue += sign
	l.addTo(clientKey(r.client), -sign)
}

// excuse notes at a participant that its coordinator answers, and waits for somebody else.
func (l *Ledger) excuse(r *record) {
	r.excused = true
	l.write(r)
}

// SilentIn returns a keyspace of a manifest for which an overdue part waits, or "".
func (l *Ledger) SilentIn(m *Manifest) string {
	for _, p := range m.Parts {
		if len(l.silent) > 0 && slices.Contains(l.silent, shortHash([]byte(p.Keyspace))) {
			return p.Keyspace
		}
	}
	return ""
}

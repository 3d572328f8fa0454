package twophase

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// This file keeps the outage of one group from stopping transactions that do not involve it.
//
// A transaction across keyspaces has one "part" in each, which holds locks until the transaction is decided. If
// another keyspace's group has lost its quorum, the part must keep them until that group returns. Clients
// retry, so such parts would pile up, lock ever more keys, and use up the limits of 1,024 prepared parts for
// the keyspace and 256 for each client key. Then no transaction could use this keyspace. So before it judges a
// new part, and at most every 250 ms, the keyspace reviews the parts that have held locks for at least 1 s:
//
//  1. If a limit is half used, or a split or a backup waits, it "urges" them: it asks the other keyspaces for a
//     decision now (urge.go). Urging can abort a transaction, so it does less if only one client key's limit is
//     half used. It then urges one of that key's parts as a "probe" for all that wait for the same keyspaces.
//  2. A part is "overdue" if it, or its probe, has no answer 2 s after its urging or its deadline. It keeps its
//     locks, but counts against a separate limit of 4,096.
//  3. A keyspace is "silent" once a part has waited for it for 8 s after its urging or its deadline (2 s before
//     protocol.DistantGroups). New parts that name a silent keyspace are refused before they take locks. A
//     coordinator that answers, but itself waits for another keyspace, is "excused" and is not silent.
//
// For example, the group of keyspace b is down, and parts that wait for it fill half the limit of keyspace a.
// One of them is urged when it is 1 s old. From 3 s it is overdue. From 9 s b is silent, and a refuses new
// transactions with b. Those between a and c go on, unless they need a locked key. When b returns, the parts
// are decided, and the next review accepts b again.
//
// The comments below say "the clocks" for Env.Present, the time of the current batch.
//
// See docs/internals/protocol/transactions.md.

// Times are milliseconds.
const (
	reviewPeriod = 250
	crowdedAfter = 1000 // the age from which parts are urged because they use up a bound, or prolong a hold
	overdueAfter = 2000 // after an urging or a deadline; a healthy, nearby keyspace answers sooner

	// silentAfter is how long even a distant keyspace may take to answer. An answer takes up to three rounds of
	// consensus, two of which may queue behind earlier ones: about 21 message delays, or 6.3 s at 300 ms each.
	silentAfter = 8000

	maxSilent = 256
)

// outage is what a keyspace knows about others that do not answer.
type outage struct {
	reviewed int64    // the clocks at the last review
	overdue  int64    // prepared parts that count against MaxOverdue instead of the other bounds
	silent   []uint64 // hashes of the keyspaces that the last review found silent; at most maxSilent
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
	old := l.lockedFor(crowdedAfter)
	probes := l.probesAmong(old)
	for _, r := range old {
		probe := probes[r.wait()]
		if !l.unansweredFor(r, overdueAfter) && (probe == nil || !l.unansweredFor(probe, overdueAfter)) {
			if l.Held || l.prepared-l.overdue >= MaxPrepared/2 || probe == nil && l.preparedBy(r.client) >= MaxClientPrepared/2 {
				l.urge(r)
				probes.add(r)
			}
			continue
		}
		if !r.overdue && r.client != [32]byte{} && l.overdue < MaxOverdue {
			r.overdue = true
			l.countOverdue(r, 1)
			l.write(r)
		}
		if l.Distant && !l.unansweredFor(r, silentAfter) {
			continue
		}
		for _, peer := range r.awaited() {
			if hash := shortHash([]byte(peer)); !r.excused && len(l.silent) < maxSilent && !slices.Contains(l.silent, hash) {
				l.silent = append(l.silent, hash)
			}
		}
	}
}

// wait is what the parts of one client key have in common if they wait for the same keyspaces.
type wait struct {
	client [32]byte
	peers  string
}

func (r *record) wait() wait { return wait{r.client, strings.Join(r.awaited(), clusterKeyspace)} }

// probes maps each wait to the part that was urged first. One answer tells whether the awaited keyspaces are
// reachable, so the other parts of that client key are not urged, which could abort them. If the probe becomes
// overdue, so do the others. The map is nil without protocol.ChargedWork.
type probes map[wait]*record

func (p probes) add(r *record) {
	if p == nil || r.urged == 0 {
		return
	}
	if first := p[r.wait()]; first == nil || r.urged < first.urged {
		p[r.wait()] = r
	}
}

func (l *Ledger) probesAmong(records []*record) (p probes) {
	if l.Bounded {
		p = probes{}
	}
	for _, r := range records {
		p.add(r)
	}
	return p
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
		r := l.decodeRecord(idOf(key), value)
		if l.elapsed(r.since, millis) {
			old = append(old, r)
		}
		return true
	})
	return old
}

// unansweredFor reports whether so many milliseconds have passed since a record's urging or deadline.
func (l *Ledger) unansweredFor(r *record, millis int64) bool {
	return l.Time > r.id.Deadline+millis || r.urged != 0 && l.elapsed(r.urged, millis)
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

// SilentIn returns a keyspace of a manifest that the last review found silent, or "".
func (l *Ledger) SilentIn(m *Manifest) string {
	for _, p := range m.Parts {
		if len(l.silent) > 0 && slices.Contains(l.silent, shortHash([]byte(p.Keyspace))) {
			return p.Keyspace
		}
	}
	return ""
}

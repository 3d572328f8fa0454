package cluster

import (
	"slices"

	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/kv"
)

// anyAge is session.AnyAge as the bound of a simulated read.
const anyAge millis = 1 << 40

// staleAudit judges stale reads by their guarantee (docs/internals/protocol/reads.md#stale-reads). It knows nothing
// of horizons, and works out the oldest state of the reference copy that a read may return:
//
//  1. That state has every slot that was executed, and every write that was acknowledged, more than the bound before
//     the read began. The audit uses true time, whatever the client's clocks say.
//  2. It has every write that was acknowledged to the read's own client before then, through any session.
//  3. A transaction counts only for the keys that it writes, and then the state must have applied it.
//
// The result, and the revision of a range, must be those of that state or of a later one. For example, a key gets
// values at 0 ms and 400 ms, and another client reads it at 600 ms. With a bound of 300 ms it may get either, and with
// one of 100 ms only the second. endSlot and send may be called on a nil audit.
type staleAudit struct {
	w        *world
	spaces   []*writeHistory // like truth.spaces
	vouchers []*voucher
}

// writeHistory is the timeline of one keyspace, and when clients have learnt of its writes. The run bounds it.
type writeHistory struct {
	*rangeAudit
	executedAt []millis // like states
	acks       []acknowledgement
	operations map[string]int // by their bytes: the first state that has them
	parts      map[*part]int  // likewise
}

// acknowledgement is the end of a put, or of a transaction that has committed.
type acknowledgement struct {
	to   *clientProcess
	at   millis
	put  string // its bytes
	part *part  // nil for a put
}

// staleRead is what an indexedRead may miss.
type staleRead struct {
	by      *clientProcess
	history *writeHistory
	began   millis
	maxAge  millis
	acks    int // of the history, when it began
}

func (w *world) auditStaleReads() *staleAudit {
	w.truth.stale = &staleAudit{w: w}
	w.truth.stale.addKeyspaces()
	return w.truth.stale
}

// addKeyspaces begins the histories of those that are new, as after a split.
func (a *staleAudit) addKeyspaces() {
	for _, k := range a.w.truth.spaces[len(a.spaces):] {
		a.spaces = append(a.spaces, &writeHistory{rangeAudit: a.w.newRangeAudit(k), executedAt: []millis{a.w.now},
			operations: map[string]int{}, parts: map[*part]int{}})
	}
}

func (a *staleAudit) of(k *keyspace) *writeHistory {
	return a.spaces[slices.Index(a.w.truth.spaces, k)]
}

// endSlot follows the first execution of a slot.
func (a *staleAudit) endSlot(l *ledger, touched []*keyspace, calls []execution) {
	if a == nil {
		return
	}
	a.addKeyspaces()
	for _, h := range a.spaces {
		called := slices.ContainsFunc(calls, func(x execution) bool { return x.space == h.k.hash })
		if called || slices.Contains(touched, h.k) {
			h.add(l, calls)
		}
	}
}

func (h *writeHistory) add(l *ledger, calls []execution) {
	h.record(l)
	h.executedAt = append(h.executedAt, h.w.now)
	for _, x := range calls {
		if x.space == h.k.hash {
			h.operations[string(x.Op)] = h.last()
		}
	}
	for _, p := range h.w.truth.commits.parts {
		if p.k == h.k && p.applied && h.parts[p] == 0 {
			h.parts[p] = h.last()
		}
	}
}

// stateWith returns the first state that has what a write has done to some keys. It may not exist yet.
func (h *writeHistory) stateWith(ack acknowledgement, keys kv.Interval) int {
	state := h.operations[ack.put]
	if ack.part != nil {
		if !slices.ContainsFunc(ack.part.writtenKeys(), keys.Contains) {
			return 0
		}
		state = h.parts[ack.part]
	}
	if state == 0 {
		return len(h.states)
	}
	return state
}

// oldestStates returns the oldest state that the bound allows, and the oldest that has the client's own writes.
func (s *staleRead) oldestStates(keys kv.Interval) (recent, own int) {
	h, bound := s.history, s.began-s.maxAge
	newer, _ := slices.BinarySearch(h.executedAt, bound)
	recent = max(newer-1, 0)
	for _, ack := range h.acks[:s.acks] {
		if ack.at < bound {
			recent = max(recent, h.stateWith(ack, keys))
		}
		if ack.to == s.by {
			own = max(own, h.stateWith(ack, keys))
		}
	}
	return recent, own
}

// check judges a stale read that was not ordered. A client asks a quorum again after a refusal.
func (s *staleRead) check(d *indexedRead, done session.Completion) {
	w, name := s.history.w, s.history.k.name
	if !isRange(done.Result) {
		return
	}
	w.require(done.Version <= s.history.k.revision(), "I8: a stale read of %s reports revision %d, which does not exist", name, done.Version)
	d.first = min(d.first, s.history.last()) // a tentative result need not have changed anything
	outdated := d.findState(done) != ""
	fits := func(oldest int) bool {
		d.first, d.missing = oldest, missingWrites{}
		return d.findState(done) == ""
	}
	recent, own := s.oldestStates(d.keys)
	w.require(fits(0), "I8: a stale read of %s has a state that never existed", name)
	w.require(fits(recent), "I8: a stale read of %s is older than its bound of %d ms", name, s.maxAge)
	w.require(fits(max(recent, own)), "I8: a stale read of %s misses a write of its own client", name)
	s.count(d, outdated)
}

func (s *staleRead) count(d *indexedRead, outdated bool) {
	coverage, kind := s.history.w.Coverage, "stale gets"
	if d.exact {
		kind = "stale ranges"
	}
	coverage[kind]++
	if outdated {
		coverage[kind+" of an older state"]++
	}
	if s.by.justGotWeakQuorum {
		coverage[kind+" that ended on f+1 answers"]++
	}
	if s.maxAge == anyAge && s.by.justGotWeakQuorum {
		coverage["reads of any age that ended on f+1 answers"]++
	}
}

func isRange(raw []byte) bool {
	result, _ := kv.DecodeResult(raw)
	_, is := result.Reply.(kv.RangeReply)
	return is
}

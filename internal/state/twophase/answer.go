package twophase

import "slices"

// Standing is what a notice means to a member of the group that serves its recipient.
type Standing uint8

// The standings.
const (
	Useless Standing = iota // it would change nothing, or the member has stated it already
	Wanted                  // the member should state it, once f+1 senders agree
	Early                   // the keyspace's own part may still arrive
)

// Standing judges a notice for one member. It writes nothing.
func (l *Ledger) Standing(n Notice, member Seat) Standing {
	if r := l.record(n.ID); r != nil {
		if peer, wanted := r.wants(n); wanted && !r.witnesses(peer, n, member).Has(member.Index) {
			return Wanted
		}
	} else if l.Fences(n) {
		return Wanted
	} else if !l.over(n.ID) {
		return Early
	}
	return Useless
}

// over reports whether a transaction that has no open record will never get one. Only executed
// agreed time can show that: by a member's own clock, the part could still be in a batch [I20].
func (l *Ledger) over(id ID) bool { return l.Time > id.Deadline || l.outcome(id) != Unknown }

// Answer returns the fact that the sender of a notice is waiting for, if there is one yet.
// It writes nothing. Only a group that serves the keyspace may call it.
func (l *Ledger) Answer(n Notice) (answer Notice, ok bool) {
	answer.Link = n.Reverse()
	switch r := l.record(n.ID); {
	case n.Kind.Plain() == Finished || n.Kind == Abort || n.Kind == Stalled: // their senders wait for nothing
	case r != nil && r.stage == collecting:
		answer.Kind = Stalled
		ok = l.Fair && n.Kind.ToCoordinator() && (r.urged != 0 || l.Time > n.Deadline) && !slices.Contains(r.awaited(), n.From)
	case r != nil:
		answer = r.notice(answer.Link)
		ok = r.stage == voting && n.Kind.Plain() == Ask || r.stage == announcing && n.Kind.ToCoordinator()
	case n.Kind.ToCoordinator():
		answer.Kind, ok = l.outcome(n.ID).decision(), l.over(n.ID)
	case n.Kind == Fence:
		answer.Kind, ok = Fenced, l.over(n.ID)
	default:
		answer.Kind, ok = Finished, l.over(n.ID)
	}
	return answer, ok
}

// Pending is an open transaction of a keyspace.
type Pending struct {
	Since   int64    // the clocks when it began to wait
	Urged   int64    // the clocks when somebody lost patience with it, or 0
	Locked  bool     // it holds locks here
	Notices []Notice // to the keyspaces that it waits for; at least one
}

// Pending yields the open transactions, earliest deadline first.
func (l *Ledger) Pending(yield func(Pending) bool) {
	l.Rows.Scan([]byte{rowRecord}, []byte{rowRecord + 1}, func(key, value []byte) bool {
		r := l.decodeRecord(idOf(key), value)
		p := Pending{Since: r.since, Urged: r.urged, Locked: r.stage != announcing}
		for _, peer := range r.awaited() {
			p.Notices = append(p.Notices, r.notice(Link{r.id, l.Keyspace, peer}))
		}
		return yield(p)
	})
}

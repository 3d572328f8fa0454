package subscription

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// maxMarks bounds the marks of one replica that wait for the sender's events.
const maxMarks = 16

// ledger is the part of a subscriber that decides what is true. It holds the sender's events and
// every replica's marks, and moves events to the ready list once f+1 replicas vouch for them.
//
// A mark whose link equals one of the ledger's own vouches for all events up to that link, and for
// the absence of others up to its Through. So the marks need not name the same link. If the sender
// has given the links 7 and 9, then (link 7, through 8) and (link 9, through 12) verify revision 8.
type ledger struct {
	size   quorum.Size
	window int

	verified int64     // all revisions up to this one
	base     Link      // the last link among them
	origin   int       // the seat that sent held and early
	held     []pending // unverified, ascending
	early    []*Update // that came before their predecessor
	ready    []Revision
	cost     int      // of held, early and ready; at most the window
	marks    [][]Mark // by seat, each at most maxMarks; none is behind verified
}

type pending struct {
	Revision
	link Link
}

func (l *ledger) tip() Link {
	if len(l.held) == 0 {
		return l.base
	}
	return l.held[len(l.held)-1].link
}

func costOf(revisions []Revision) (cost int) {
	for _, r := range revisions {
		cost += r.cost()
	}
	return cost
}

// addEvents takes the revisions of an update from the sender. It drops what exceeds the window, as if it were lost.
// What an earlier sender has left stays until now, because the marks for its last events may still come.
func (l *ledger) addEvents(sender int, u *Update) {
	if sender != l.origin {
		l.dropUnverified()
		l.origin = sender
	}
	if u.After > l.tip().Revision {
		if cost := costOf(u.Revisions); l.cost+cost <= l.window {
			at, _ := slices.BinarySearchFunc(l.early, u.After, func(x *Update, after int64) int { return cmp.Compare(x.After, after) })
			l.early, l.cost = slices.Insert(l.early, at, u), l.cost+cost
		}
		return
	}
	l.hold(u.Revisions)
	for len(l.early) > 0 && l.early[0].After <= l.tip().Revision {
		next := l.early[0].Revisions
		l.early[0] = nil
		l.early, l.cost = l.early[1:], l.cost-costOf(next)
		l.hold(next)
	}
}

// hold takes those revisions of one update that are new and fit into the window. Events alias their
// frame, so it copies them unless it takes all. Otherwise a sender could pad each small event with
// megabytes of others, which would stay in memory without counting towards the window.
func (l *ledger) hold(revisions []Revision) {
	before := len(l.held)
	for _, r := range revisions {
		if r.Number <= max(l.tip().Revision, l.verified) {
			continue
		}
		if l.cost+r.cost() > l.window {
			break
		}
		l.held, l.cost = append(l.held, pending{r, l.tip().Extend(r)}), l.cost+r.cost()
	}
	if taken := l.held[before:]; len(taken) < len(revisions) {
		for _, p := range taken {
			for i, e := range p.Events {
				p.Events[i] = Event{Change: slices.Clone(e.Change), Previous: slices.Clone(e.Previous)}
			}
		}
	}
}

// dropUnverified forgets the events that f+1 replicas have not vouched for.
func (l *ledger) dropUnverified() { l.held, l.early, l.cost = nil, nil, costOf(l.ready) }

// addMark takes a replica's mark. If its list is full, the oldest marks stay, because the sender's
// next events will match those.
func (l *ledger) addMark(seat int, m Mark) {
	marks := l.marks[seat]
	switch at := slices.IndexFunc(marks, func(x Mark) bool { return x.Link == m.Link }); {
	case l.outdated(m):
	case at >= 0:
		marks[at].Through = max(marks[at].Through, m.Through)
	case len(marks) == maxMarks:
		marks[maxMarks-1] = m
	default:
		l.marks[seat] = append(marks, m)
	}
}

func (l *ledger) outdated(m Mark) bool {
	return m.Through <= l.verified || m.Link.Revision < l.base.Revision
}

// judge compares a mark with the events that are held. It returns the revision up to which the mark
// vouches for them, or 0, and whether it contradicts them.
func (l *ledger) judge(m Mark) (vouched int64, contradicts bool) {
	if m.Link.Revision > l.tip().Revision {
		return 0, false // its events have not come yet
	}
	next, _ := slices.BinarySearchFunc(l.held, m.Link.Revision+1, func(p pending, revision int64) int { return cmp.Compare(p.Number, revision) })
	own := l.base
	if next > 0 {
		own = l.held[next-1].link
	}
	switch {
	case own != m.Link:
		return 0, true
	case next < len(l.held) && l.held[next].Number <= m.Through:
		return l.held[next].Number - 1, true
	}
	return m.Through, false
}

// vouchedBy returns the highest revision up to which a replica vouches for the events.
func (l *ledger) vouchedBy(seat int) (revision int64) {
	for _, m := range l.marks[seat] {
		vouched, _ := l.judge(m)
		revision = max(revision, vouched)
	}
	return revision
}

// reachedByWeakQuorum returns the (f+1)-th highest of the replicas' revisions, which a correct one has reached.
func reachedByWeakQuorum(size quorum.Size, revisionOf func(seat int) int64) int64 {
	return reachedBy(size.Weak(), size, revisionOf)
}

// reachedBy returns the highest revision that so many replicas have reached.
func reachedBy(count int, size quorum.Size, revisionOf func(seat int) int64) int64 {
	var buffer [quorum.MaxN]int64
	revisions := buffer[:size]
	for seat := range revisions {
		revisions[seat] = revisionOf(seat)
	}
	slices.Sort(revisions)
	return revisions[len(revisions)-count]
}

// verify makes the events ready for which so many replicas vouch, at least f+1.
func (l *ledger) verify(vouchers int) {
	revision := reachedBy(vouchers, l.size, l.vouchedBy)
	if revision <= l.verified {
		return
	}
	l.verified = revision
	for ; len(l.held) > 0 && l.held[0].Number <= revision; l.held = l.held[1:] {
		l.base, l.ready = l.held[0].link, append(l.ready, l.held[0].Revision)
		l.held[0] = pending{}
	}
	for seat := range l.marks {
		l.marks[seat] = slices.DeleteFunc(l.marks[seat], l.outdated)
	}
}

// claimedBy returns the highest revision for which a replica has announced a link.
func (l *ledger) claimedBy(seat int) (revision int64) {
	for _, m := range l.marks[seat] {
		revision = max(revision, m.Link.Revision)
	}
	return revision
}

// waits reports whether the sender or a witness has told of events that are not verified yet.
func (l *ledger) waits() bool {
	for seat := range l.marks {
		if l.claimedBy(seat) > l.verified {
			return true
		}
	}
	return len(l.held)+len(l.early) > 0
}

// refutes reports whether f+1 witnesses contradict the held events, and whether f+1 do so with the same link.
func (l *ledger) refutes() (refuted, alike bool) {
	var witnesses quorum.Set
	var byChain map[wire.Digest]quorum.Set
	for seat, marks := range l.marks {
		for _, m := range marks {
			if _, contradicts := l.judge(m); !contradicts || seat == l.origin {
				continue
			}
			if byChain == nil {
				byChain = map[wire.Digest]quorum.Set{}
			}
			same := byChain[m.Link.Chain]
			same.Add(seat)
			witnesses.Add(seat)
			byChain[m.Link.Chain], alike = same, alike || same.Len() >= l.size.Weak()
		}
	}
	return witnesses.Len() >= l.size.Weak(), alike
}

// take removes ready revisions that cost about half a window at most, and returns the revision up
// to which they are all.
func (l *ledger) take() (revisions []Revision, upTo int64, cost int) {
	count := 0
	for ; count < len(l.ready) && cost < l.window/2; count++ {
		cost += l.ready[count].cost()
	}
	revisions, upTo = slices.Clone(l.ready[:count]), l.verified
	if l.ready = slices.Delete(l.ready, 0, count); len(l.ready) > 0 {
		upTo = l.ready[0].Number - 1
	}
	l.cost -= cost
	return revisions, upTo, cost
}

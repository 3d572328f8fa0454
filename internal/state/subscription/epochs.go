package subscription

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A chain depends only on the keyspace's history, so it goes on across a change of members. What
// changes is whose marks count, and the two halves learn that at different times:
//
//  1. A replica that stays keeps a subscription only if its subscriber knows the epoch that ends. It sends
//     a mark at once, whose header announces the new epoch.
//  2. The subscriber is then behind. It asks for the closing, and meanwhile needs q marks in place of f+1,
//     because a member that was removed may lie in addition to the f faulty ones.
//  3. Once it has verified the closing, it counts only the new members, and has the newcomers continue the chain.
//
// One change removes at most f members, or one if f = 0, so q marks include that of a correct member. No
// number would do after two changes, which is why step 1 ends the subscription of one that is still behind.
//
// For example, E replaces D in a group of four. A, B and C go on pushing, and the subscriber needs all three marks
// until it has verified the closing. From then on any two of A, B, C and E suffice.

// EndEpoch precedes the next epoch, if the replica stays a member. The next Flush must be in that epoch.
func (h *Hub) EndEpoch() {
	h.endEach(ReplicaChanged, func(s *stream) bool { return !s.knowsEpoch })
	for _, a := range h.accounts.all {
		for _, s := range a.streams {
			s.knowsEpoch, s.wantsMark = false, true
			h.schedule(s)
		}
	}
}

// Config returns the epoch whose seats the subscriber's methods and Effects name.
func (s *Subscriber) Config() *message.Config { return s.o.Config }

// Follow is told of the verified members that serve the keyspace now. The Effects must be empty.
//
// The subscription goes on in a later epoch of its group, if it is open and f+1 of the new members have it.
// One of those is correct, and has checked the user's rights ever since q members agreed on them.
func (s *Subscriber) Follow(next *message.Config) {
	last := s.o.Config
	if next == last || s.state == Over {
		return
	}
	if next.Cluster != last.Cluster || next.Group != last.Group || next.Epoch <= last.Epoch {
		s.Close()
		return
	}
	s.reseat(next) // also to close it, because the members ignore a request of an earlier epoch
	if s.state == Connecting || s.seatsWhere(seat.subscribed).Len() < s.size.Weak() {
		s.Close()
		return
	}
	for id := range s.seats {
		x := &s.seats[id]
		if x.state == asked || x.state == ended { // an opening does not outlast its epoch at the read barrier
			x.state = unasked
		}
		x.outdated = true
	}
}

// reseat moves what is known of each member to its seat in a later epoch, and forgets the removed ones.
func (s *Subscriber) reseat(next *message.Config) {
	moved := make([]int, s.size) // the new seats by the old; -1: removed
	for id, key := range s.o.Config.Members {
		moved[id] = slices.Index(next.Members, key)
	}
	if moved[s.roles.sender()] < 0 {
		s.SenderChanges++
	}
	s.o.Config, s.size = next, next.Size()
	s.seats, s.timers.rejoined = reseated(s.seats, moved, s.size), 0
	s.roles.reseat(moved, s.size)
	s.ledger.reseat(moved, s.size)
}

// reseated returns a list by seat for the next epoch. Newcomers have the zero value.
func reseated[T any](bySeat []T, moved []int, size quorum.Size) []T {
	next := make([]T, size)
	for old, id := range moved {
		if id >= 0 {
			next[id] = bySeat[old]
		}
	}
	return next
}

// reseat keeps the order of the members that stay. Newcomers come last, because they may still lack the state.
func (r *roles) reseat(moved []int, size quorum.Size) {
	if moved[r.sender()] < 0 {
		r.demote(r.sender())
	}
	var order []int
	for _, old := range r.order {
		if moved[old] >= 0 {
			order = append(order, moved[old])
		}
	}
	for id := range int(size) {
		if !slices.Contains(moved, id) {
			order = append(order, id)
		}
	}
	r.size, r.order, r.activeAt = size, order, reseated(r.activeAt, moved, size)
}

// reseat drops the marks and the unverified events of removed members.
func (l *ledger) reseat(moved []int, size quorum.Size) {
	if moved[l.origin] < 0 {
		l.dropUnverified()
	}
	l.size, l.origin, l.marks = size, max(moved[l.origin], 0), reseated(l.marks, moved, size)
}

// inScope reports whether a member may send an update with a header. Its link shows who it is, and it
// may be in an earlier epoch or in the next one, with another seat.
func (s *Subscriber) inScope(from int, h wire.Header) bool {
	want := Header(s.o.Config, from)
	if h.Epoch != want.Epoch && h.Epoch <= want.Epoch+1 {
		want.Epoch, want.Author = h.Epoch, h.Author
	}
	return h == want
}

// behind reports whether members have announced the next epoch, and fewer than q are left in the known one.
// Faulty members alone cannot make it so.
func (s *Subscriber) behind() bool {
	ahead := s.seatsWhere(func(x seat) bool { return x.epoch > s.o.Config.Epoch })
	return ahead != 0 && (s.seatsWhere(seat.mayAnswer)&^ahead).Len() < s.size.Quorum()
}

// vouchers returns how many members must vouch for a revision.
func (s *Subscriber) vouchers() int {
	if s.behind() {
		return s.size.Quorum()
	}
	return s.size.Weak()
}

// heldUp reports whether the subscriber has been behind for a whole renewal period without q marks for what
// f+1 members vouch for. While one member is out of reach, a liar can announce an epoch that does not exist, and
// withhold its mark.
func (s *Subscriber) heldUp() bool {
	l := &s.ledger
	if !s.behind() {
		return s.timers.marksOverdue(0, l.verified, s.now)
	}
	vouched := reachedByWeakQuorum(s.size, l.vouchedBy)
	awaited := max(l.tip().Revision, s.wanted) // nobody asks for marks beyond that
	return s.timers.marksOverdue(min(vouched, awaited), l.verified, s.now)
}

// frameFor returns a request in the epoch that its member has announced, or else in the known one.
func (s *Subscriber) frameFor(x *seat, q *Request) *wire.Frame {
	scope := *s.o.Config // the frame of a read names no members
	scope.Epoch = max(scope.Epoch, x.epoch)
	q.KnowsEpoch = scope.Epoch == s.o.Config.Epoch
	return q.Read(s.o.Nonce, s.o.Keyspace).Frame(&scope)
}

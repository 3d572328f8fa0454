package subscription

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// senderPatience is how long the sender may lag behind the marks of f+1 witnesses.
	senderPatience = 25
	maxPatience    = 3000
	// witnessPatience is how long events may wait for a mark before a lazy witness that gives one takes a prompt one's place.
	witnessPatience = 5
	// calmTicks without a change of sender make a subscriber forget that its link was slow.
	calmTicks = 6000
)

// roles decides which replica sends the events, and which witnesses are prompt.
//
// A sender that withholds events looks the same as one behind a slow link, but the remedies are opposite:
// the first must be replaced at once, while replacing the second only sends the events twice. A liar can
// also keep bytes arriving, so only other members can show that the link is to blame. They do, because
// on a slow link a replaced sender's events are still on their way:
//
//   - A late sender is replaced, unless its bytes are arriving and it is within the link's allowance.
//   - The allowance grows while bytes arrive from f+1 members at once. One of them is correct.
//   - If one wait outlasts f+1 senders anyway, the patience doubles until that wait is over.
//
// For example, an event takes 4 s on the link. Its sender is replaced after 250 ms, and both copies then
// share the link for 7.5 s. That earns an allowance of 15 s, within which the second copy and later events arrive.
type roles struct {
	size  quorum.Size
	order []int  // all seats: the sender, f prompt witnesses, and the lazy ones
	turn  uint64 // see Request.Turn

	awaited  int64           // a revision that f+1 witnesses have announced; 0 if none is unverified
	since    message.Ticks   // when the sender could begin to send that
	deadline message.Ticks   // when to judge the sender next
	activeAt []message.Ticks // by seat: when bytes of its events last arrived; 0: never

	allowance message.Ticks // by which the link has been shown to delay events
	changes   int           // of the sender for lateness, since a wait last succeeded
	changedAt message.Ticks
}

func (r *roles) sender() int { return r.order[0] }

func (r *roles) of(seat int) Role {
	switch at := slices.Index(r.order, seat); {
	case at == 0:
		return Sender
	case at <= r.size.F():
		return PromptWitness
	}
	return LazyWitness
}

func (r *roles) patience() message.Ticks {
	return min(message.Ticks(senderPatience)<<min(r.changes/r.size.Weak(), 8), maxPatience)
}

// demote makes a seat the last choice for any role. The seats behind it move up.
func (r *roles) demote(seat int) {
	if seat == r.sender() {
		r.turn, r.awaited = r.turn+1, 0
	}
	at := slices.Index(r.order, seat)
	r.order = append(slices.Delete(r.order, at, at+1), seat)
}

// fill demotes the sender and the prompt witnesses that are not among some seats, as far as others are.
func (r *roles) fill(usable quorum.Set) {
	for at := 0; at < min(r.size.Weak(), usable.Len()); {
		if seat := r.order[at]; usable.Has(seat) {
			at++
		} else {
			r.demote(seat)
		}
	}
}

// promote swaps a lazy witness with the first prompt one that is late, if there is one.
func (r *roles) promote(seat int, late func(seat int) bool) {
	prompt := r.order[1:r.size.Weak()]
	if at := slices.IndexFunc(prompt, late); at >= 0 {
		r.order[slices.Index(r.order, seat)], prompt[at] = prompt[at], seat
	}
}

// expect starts to wait for a revision that f+1 witnesses have announced, unless the wait for an
// earlier one goes on. grace allows for a request that is still on its way to the sender.
func (r *roles) expect(announced, verified int64, now, grace message.Ticks) {
	if r.awaited > verified {
		return
	}
	if r.awaited != 0 {
		r.awaited, r.changes = 0, 0
	}
	if now > r.changedAt+calmTicks {
		r.allowance = 0
	}
	if announced > verified {
		r.awaited, r.since = announced, max(now, r.changedAt+grace)
		r.deadline = r.since + r.patience()
	}
}

// active returns the seats whose bytes are arriving.
func (r *roles) active(now message.Ticks) (seats quorum.Set) {
	for seat, at := range r.activeAt {
		if at != 0 && now <= at+senderPatience/2 {
			seats.Add(seat)
		}
	}
	return seats
}

// replaceLate replaces the sender if it is late, and reports whether it did.
func (r *roles) replaceLate(now message.Ticks) bool {
	if r.awaited == 0 || now < r.deadline {
		return false
	}
	active := r.active(now)
	if active.Len() >= r.size.Weak() {
		r.allowance += 2 * senderPatience
	}
	if active.Has(r.sender()) && now < r.since+r.patience()+r.allowance {
		r.deadline = now + senderPatience
		return false
	}
	r.changes, r.changedAt = r.changes+1, now
	r.demote(r.sender())
	return true
}

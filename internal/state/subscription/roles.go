package subscription

import (
	"slices"

	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/quorum"
)

const (
	// senderPatience is how long the sender may lag behind the marks of f+1 witnesses.
	senderPatience = 25
	maxPatience    = 3000
	// witnessPatience is how long events may wait for a mark before a lazy witness that gives one takes a prompt one's place.
	witnessPatience = 5
	// calmTicks without a change of sender make a subscriber forget the earlier ones.
	calmTicks = 6000
)

// roles decides which replica sends the events, and which witnesses are prompt.
//
// A sender that is silent looks the same as one behind a slow link, but the remedies are opposite:
// the first must be replaced at once, while replacing the second only sends the events twice. So the
// first f late senders are always replaced. If the next is late too, one of them was correct, and the
// subscriber's own link is to blame. That sender then stays while its bytes arrive, and the patience
// doubles with every f+1 further changes.
type roles struct {
	size  quorum.Size
	order []int  // all seats: the sender, f prompt witnesses, and the lazy ones
	turn  uint64 // see Request.Turn

	awaited  int64      // a revision that f+1 witnesses have announced; 0 if none is unverified
	deadline pbft.Ticks // for that
	activeAt pbft.Ticks // when bytes of the sender's events last arrived; 0: never

	changes   int        // of the sender for lateness, since it was last calm
	slow      quorum.Set // senders that were replaced although their bytes were arriving
	changedAt pbft.Ticks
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

func (r *roles) patience() pbft.Ticks {
	return min(pbft.Ticks(senderPatience)<<min(r.changes/r.size.Weak(), 8), maxPatience)
}

// demote makes a seat the last choice for any role. The seats behind it move up.
func (r *roles) demote(seat int) {
	if seat == r.sender() {
		r.turn, r.awaited, r.activeAt = r.turn+1, 0, 0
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
func (r *roles) expect(announced, verified int64, now, grace pbft.Ticks) {
	if r.awaited > verified {
		return
	}
	r.awaited = 0
	if announced > verified {
		r.awaited, r.deadline = announced, max(now, r.changedAt+grace)+r.patience()
	}
}

// replaceLate replaces the sender if it is late, and reports whether it did.
func (r *roles) replaceLate(now pbft.Ticks) bool {
	if now > r.changedAt+calmTicks {
		r.changes, r.slow = 0, 0
	}
	if r.awaited == 0 || now < r.deadline {
		return false
	}
	others := r.slow
	others.Remove(r.sender())
	active := r.activeAt != 0 && now <= r.activeAt+r.patience()
	if active && others.Len() >= r.size.F() {
		r.deadline = now + r.patience()
		return false
	}
	if active {
		r.slow.Add(r.sender())
	}
	r.changes, r.changedAt = r.changes+1, now
	r.demote(r.sender())
	return true
}

package content

import (
	"github.com/tagma-db/tagma/pbft/internal/message"
	"github.com/tagma-db/tagma/quorum"
	"github.com/tagma-db/tagma/wire"
)

// want is content that is being fetched.
type want struct {
	source  int // who must have it
	due     message.Ticks
	tries   int
	asked   int // the replica that was asked last; -1: none
	askedAt message.Ticks
	change  bool          // wanted for a NewView alone
	listed  message.Ticks // in asked, seen at this tick
}

// Want notes that content is missing.
func (t *Store) Want(d wire.Digest, source int, now message.Ticks) {
	if w := t.wants[d]; w == nil {
		t.wants[d] = &want{source: source, due: now + 1, asked: -1}
		t.asked = append(t.asked, d)
	} else if w.change {
		w.change, w.source, w.tries = false, source, 0
	}
}

// WantChange notes that a view-change is missing, unless something else wants it.
func (t *Store) WantChange(d wire.Digest, source int, now message.Ticks) {
	if t.wants[d] == nil {
		t.Want(d, source, now)
		t.wants[d].change = true
	}
}

// Wants reports whether content is being fetched.
func (t *Store) Wants(d wire.Digest) bool { return t.wants[d] != nil }

// Asked returns when a replica was asked for content that is being fetched, if it was the last.
func (t *Store) Asked(d wire.Digest, replica int) (at message.Ticks, ok bool) {
	if w := t.wants[d]; w != nil && replica >= 0 && w.asked == replica {
		return w.askedAt, true
	}
	return 0, false
}

// WantsChange reports whether d is being fetched as a view-change and as nothing else.
func (t *Store) WantsChange(d wire.Digest) bool { return t.wants[d] != nil && t.wants[d].change }

// DropChange undoes WantChange. A forged NewView may name the digest of a batch, and
// must not disturb the fetching of that.
func (t *Store) DropChange(d wire.Digest) {
	if t.WantsChange(d) {
		delete(t.wants, d)
	}
}

// Due returns, by replica, the digests to ask for now: first from the source, then from
// the others in turn, with back-off after each round. It is called once a tick. A fetch waits
// while arriving says that the content may be on its way, given who was asked last and when.
func (t *Store) Due(now message.Ticks, self, members int, arriving func(d wire.Digest, asked int, at message.Ticks) bool) (asks [quorum.MaxN][]wire.Digest) {
	kept := t.asked[:0]
	for _, d := range t.asked {
		w := t.wants[d]
		if w == nil || w.listed == now {
			continue
		}
		w.listed = now
		kept = append(kept, d)
		to := (w.source + w.tries) % members
		if to == self {
			w.tries++
			to = (to + 1) % members
		}
		if w.due > now || len(asks[to]) == message.MaxFetch || to == self || arriving(d, w.asked, w.askedAt) {
			continue
		}
		asks[to] = append(asks[to], d)
		w.tries, w.asked, w.askedAt = w.tries+1, to, now
		w.due = now + min(t.p.StatusMin<<min(w.tries/members, 5), t.p.StatusMax)
	}
	t.asked = kept
	return asks
}

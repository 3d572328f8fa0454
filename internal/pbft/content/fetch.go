package content

import (
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// wantKey identifies a want. A faulty replica can name any digest as any kind of message,
// so the wants of different kinds neither meet nor disturb each other [I7, I9].
type wantKey struct {
	kind   message.Kind
	digest wire.Digest
}

// want is content that is being fetched.
type want struct {
	source  int // who must have it
	due     message.Ticks
	tries   int
	asked   int           // the replica that was asked last; -1: none
	askedAt message.Ticks // when that was; before that, when the content was missed
	listed  message.Ticks // in asked, seen at this tick
	slot    message.Seq   // the highest whose proposal waits for this request; 0: none
}

// Want notes that a request, batch or view-change is missing.
func (t *Store) Want(kind message.Kind, d wire.Digest, source int, now message.Ticks) {
	t.want(wantKey{kind, d}, source, now)
}

func (t *Store) want(k wantKey, source int, now message.Ticks) *want {
	w := t.wants[k]
	if w == nil {
		w = &want{source: source, due: now + 1, asked: -1, askedAt: now}
		t.wants[k], t.asked = w, append(t.asked, k)
	}
	return w
}

// Wants reports whether d is being fetched as a message of this kind.
func (t *Store) Wants(kind message.Kind, d wire.Digest) bool { return t.wants[wantKey{kind, d}] != nil }

// WantedFor returns the highest slot for whose proposal a request is being fetched, or 0.
func (t *Store) WantedFor(request wire.Digest) message.Seq {
	if w := t.wants[wantKey{message.KindRequest, request}]; w != nil {
		return w.slot
	}
	return 0
}

// Asked returns when a replica was asked for content that is being fetched, if it was the last.
func (t *Store) Asked(kind message.Kind, d wire.Digest, replica int) (at message.Ticks, ok bool) {
	if w := t.wants[wantKey{kind, d}]; w != nil && replica >= 0 && w.asked == replica {
		return w.askedAt, true
	}
	return 0, false
}

// DropWant undoes Want.
func (t *Store) DropWant(kind message.Kind, d wire.Digest) { delete(t.wants, wantKey{kind, d}) }

// Due returns, by replica, the digests to ask for now: first from the source, then from
// the others in turn, with back-off after each round. It is called once a tick. A fetch waits
// while arriving says that the content may be on its way, given who was asked last and when.
func (t *Store) Due(now message.Ticks, self, members int, arriving func(kind message.Kind, d wire.Digest, asked int, at message.Ticks) bool) (asks [quorum.MaxN][]wire.Digest) {
	kept := t.asked[:0]
	for _, k := range t.asked {
		w := t.wants[k]
		if w == nil || w.listed == now {
			continue
		}
		w.listed = now
		kept = append(kept, k)
		to := (w.source + w.tries) % members
		if to == self {
			w.tries++
			to = (to + 1) % members
		}
		if w.due > now || len(asks[to]) == message.MaxFetch || to == self || arriving(k.kind, k.digest, w.asked, w.askedAt) {
			continue
		}
		asks[to] = append(asks[to], k.digest)
		w.tries, w.asked, w.askedAt = w.tries+1, to, now
		w.due = now + min(t.p.StatusMin<<min(w.tries/members, 5), t.p.StatusMax)
	}
	t.asked = kept
	return asks
}

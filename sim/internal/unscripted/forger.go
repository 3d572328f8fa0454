package unscripted

import (
	"slices"

	"github.com/tagma-db/tagma/internal/state/subscription"
)

// maxTold bounds the links that a Forger remembers. Its lies are merely less convincing after it forgets them.
const maxTold = 1 << 12

// Forger changes the events of a replica's updates and recomputes their chain, so that a subscriber
// finds no fault in them until it compares the marks of other replicas. The zero value is ready for use.
type Forger struct {
	told map[linkID]subscription.Link // what it has said in place of each true link
}

type linkID struct {
	nonce    uint64
	revision int64
}

// Rewrite replaces the revisions of an update by what edit makes of them. edit may be nil. The update
// continues the chain of the earlier lies in its subscription, so Rewrite must see all its updates.
func (g *Forger) Rewrite(u *subscription.Update, edit func([]subscription.Revision) []subscription.Revision) {
	truth := u.Mark.Link
	link, known := g.told[linkID{u.Nonce, u.After}]
	switch {
	case len(u.Revisions) == 0 && (!known || truth.Revision != u.After): // a witness lacks the events to extend a chain
		link = truth
	case !known:
		link.Revision = u.After
	}
	if len(u.Revisions) > 0 {
		if edit != nil {
			u.Revisions = slices.DeleteFunc(edit(u.Revisions), func(r subscription.Revision) bool { return len(r.Events) == 0 })
		}
		u.After = link.Revision
		for _, r := range u.Revisions {
			link = link.Extend(r)
		}
	}
	if g.told == nil || len(g.told) >= maxTold {
		g.told = map[linkID]subscription.Link{}
	}
	u.Mark.Link, g.told[linkID{u.Nonce, truth.Revision}] = link, link
}

// Falsify returns a well-formed event of the same key with another value.
func Falsify(x subscription.Event) subscription.Event {
	e, err := x.Decode()
	if err != nil {
		return x
	}
	if e.Row != nil {
		e.Pair.Value = flipped(e.Pair.Value)
	} else {
		e.Deleted, e.Pair.Value = false, append(slices.Clip(e.Pair.Value), '!')
	}
	return subscription.Encode(e)
}

// falsifyPrevious changes a previous value for which a row's digest stands, and drops any other.
func falsifyPrevious(x subscription.Event) subscription.Event {
	e, err := x.Decode()
	if err != nil || e.PreviousRow == nil {
		return subscription.Event{Change: x.Change}
	}
	e.Previous.Value = flipped(e.Previous.Value)
	return subscription.Encode(e)
}

// flipped returns another value of the same length, so that only the digest of its row can tell them apart.
func flipped(value []byte) []byte {
	value = slices.Clone(value)
	value[len(value)/2] ^= 1
	return value
}

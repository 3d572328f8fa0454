package revert

import (
	"github.com/tagma-db/tagma/internal/base/disksort"
	"github.com/tagma-db/tagma/kv"
)

// clientChanges folds a shard's events into one summary for each key that one client has changed.
//
// The client's changes lie among many more of others, and a revert must not undo any of those. A key's events
// form streaks of the client's, with other writers' versions between them. So:
//
//  1. The planner reads the events with their writers, and without their previous values, which would cost
//     the replicas a lookup for every change of the others.
//  2. It notes the revisions before the client's first streak and before its last, and who wrote last.
//  3. It reads those keys at those revisions (oldvalues.go).
//
// For example, a key holds a, and the client writes b and c. The key returns to a. If another writer then puts d, which
// may be derived from c, the key is left. If the client then writes e, the key returns to d, and is listed as well.
//
// The keys that only others have changed take no memory, unless the client's own are too many for it. All later
// keys then go through the temporary file, because any of them may be in it already.
type clientChanges struct {
	bounds
	by    Author
	keys  disksort.Map[streaks]
	limit int // of the memory of keys, in bytes

	matched int64 // the client's changes so far
	unnamed int64 // the revision of the last change without a writer; 0 if there is none
}

// streaks sums up consecutive events of a key. Its fields are exported for encoding/binary.
type streaks struct {
	Touched bool // some event is the client's; otherwise the next three fields are not set
	// BeforeFirst and BeforeLast are what the client's first and last streak have replaced.
	BeforeFirst, BeforeLast replaced
	Leading                 bool // the last streak begins with the first event

	Present state
	Last    int64 // the revision of the last event
	Foreign bool  // the last event is not to be undone
	Later   bool  // it follows Span.Until
}

// replaced says where to find the version that an event has replaced. That is read even if the event
// has version 1, because the sender of a kv.Replay chooses the version.
type replaced struct {
	Revision int64
	Exists   bool // the event says so
}

// join appends the events that follow. It is associative.
func (s *streaks) join(next *streaks) {
	continues := s.Touched && !s.Foreign && next.Leading
	if next.Touched && !continues {
		if !s.Touched {
			s.Touched, s.BeforeFirst = true, next.BeforeFirst
		}
		s.BeforeLast, s.Leading = next.BeforeLast, false
	}
	s.Present, s.Last, s.Foreign, s.Later = next.Present, next.Last, next.Foreign, next.Later
}

func newClientChanges(b bounds, by Author, scratchDir string) *clientChanges {
	c := &clientChanges{bounds: b, by: by, limit: keyMemory}
	c.keys.Dir = scratchDir
	return c
}

// add takes the events in their order.
func (c *clientChanges) add(e *kv.Event) error {
	if c.from.Has(e) || !c.now.Has(e) { // as in changedKeys.add
		return nil
	}
	if namesNobody(e.Writer) {
		c.unnamed = e.KV.Mod
		return nil
	}
	inSpan := c.until.Has(e)
	own := inSpan && c.by.made(e.Writer)
	earlier := c.keys.Get(e.KV.Key)
	untouched := earlier == nil && !c.keys.Spilled()
	if untouched && !own {
		return nil
	}
	s := &streaks{Touched: own, Leading: own, Last: e.KV.Mod, Foreign: !own, Later: !inSpan}
	if !e.Deleted {
		s.Present = stateOf(&e.KV)
	}
	if own {
		c.matched++
		s.BeforeFirst = replaced{Revision: e.KV.Mod - 1, Exists: e.Deleted || e.KV.Version > 1}
		s.BeforeLast = s.BeforeFirst
	}
	if earlier != nil {
		earlier.join(s)
		return nil
	}
	c.keys.Add(e.KV.Key, s)
	return c.keys.Spill(c.limit)
}

// namesNobody reports whether any client may have made a change. A part that was prepared before the upgrade
// to protocol version 9 and committed after it has a writer, but no client.
func namesNobody(w *kv.Writer) bool {
	if w == nil {
		return true
	}
	return w.Cause == kv.CauseClient && w.Client == kv.WriterKey{}
}

// each yields the keys that the client has changed, in ascending order.
func (c *clientChanges) each(yield func(touchedKey) error) error {
	return c.keys.Each((*streaks).join, func(key string, s *streaks) error {
		if !s.Touched {
			return nil
		}
		return yield(touchedKey{key: []byte(key), streaks: *s, planned: max(c.now.Revision, s.Last)})
	})
}

func (c *clientChanges) close() { c.keys.Close() }

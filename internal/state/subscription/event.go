package subscription

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/wire"
)

// Event is an encoded changes.Event. Its two parts are hashed separately, so that subscribers
// with and without previous values share the first.
type Event struct {
	Change   []byte // whether it is a deletion, and the pair
	Previous []byte // the previous pair without its key; empty if there is none
}

const (
	pairBytes      = 4*8 + 4 // besides the key and the value's bytes
	minChangeBytes = 1 + 4 + pairBytes
)

// Encode encodes an event. The result does not alias it.
func Encode(e changes.Event) Event {
	size := minChangeBytes + len(e.Pair.Key) + len(e.Pair.Value)
	if e.Previous != nil {
		size += pairBytes + len(e.Previous.Value)
	}
	w := wire.Writer{B: make([]byte, 0, size)}
	w.Bool(e.Deleted)
	w.Bytes(e.Pair.Key)
	encodePair(&w, &e.Pair)
	end := len(w.B)
	if e.Previous != nil {
		encodePair(&w, e.Previous)
	}
	return Event{Change: w.B[:end:end], Previous: w.B[end:]}
}

func encodePair(w *wire.Writer, p *changes.Pair) {
	w.I64(p.Create)
	w.I64(p.Mod)
	w.I64(p.Version)
	w.I64(p.Lease)
	w.Bytes(p.Value)
}

// Decode is the inverse of Encode. The result aliases the event.
func (x Event) Decode() (changes.Event, error) {
	r := wire.NewReader(x.Change)
	e := changes.Event{Deleted: r.Bool()}
	e.Pair = decodePair(&r, r.Bytes(wire.MaxFrame))
	if err := r.Done(); err != nil || len(x.Previous) == 0 {
		return e, err
	}
	r = wire.NewReader(x.Previous)
	previous := decodePair(&r, e.Pair.Key)
	e.Previous = &previous
	return e, r.Done()
}

func decodePair(r *wire.Reader, key []byte) changes.Pair {
	p := changes.Pair{Key: key, Create: r.I64(), Mod: r.I64(), Version: r.I64(), Lease: r.I64(), Value: r.Bytes(wire.MaxFrame)}
	if len(p.Value) == 0 {
		p.Value = nil
	}
	return p
}

// digests are those of an event's parts. That of an absent previous pair is zero.
type digests struct{ change, previous wire.Digest }

func (x Event) digests() digests {
	d := digests{change: sha256.Sum256(x.Change)}
	if len(x.Previous) > 0 {
		d.previous = sha256.Sum256(x.Previous)
	}
	return d
}

// Revision is the selected events of one revision, in order. It has at least one.
type Revision struct {
	Number int64
	Events []Event
}

// What a revision and an event count for besides their bytes. It covers their memory, and exceeds their encoding.
const (
	revisionCost = 128
	eventCost    = 64
)

func (x Event) cost() int { return eventCost + len(x.Change) + len(x.Previous) }

// cost is the part of a window that the revision takes. Replica and subscriber must agree on it.
func (r Revision) cost() int {
	cost := revisionCost
	for _, e := range r.Events {
		cost += e.cost()
	}
	return cost
}

// ackShare is the part of its window that a subscriber may have taken without acknowledging it at once.
const ackShare = 16

// largestRevision is the cost up to which a revision fits into a window beside that part.
func largestRevision(window int) int { return window - window/ackShare }

// Link is the value of a subscription's hash chain after the events of a revision.
type Link struct {
	Revision int64
	Chain    wire.Digest
}

func (l Link) encode(w *wire.Writer) {
	w.I64(l.Revision)
	w.Raw(l.Chain[:])
}

func decodeLink(r *wire.Reader) Link { return Link{r.I64(), r.Digest()} }

// extend returns the link that follows for a revision with count events. It hashes only their
// digests, so it costs the same for any size of value.
func (l Link) extend(revision int64, count int, digestsOf func(event int) digests) Link {
	var small [32 + 8 + 2*64]byte
	w := wire.Writer{B: append(small[:0], l.Chain[:]...)}
	w.I64(revision)
	for i := range count {
		d := digestsOf(i)
		w.Raw(d.change[:])
		w.Raw(d.previous[:])
	}
	return Link{revision, sha256.Sum256(w.B)}
}

// Extend returns the link that follows for a revision.
func (l Link) Extend(r Revision) Link {
	return l.extend(r.Number, len(r.Events), func(i int) digests { return r.Events[i].digests() })
}

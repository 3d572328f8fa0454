package subscription

import (
	"crypto/sha256"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
)

// Event is an encoded changes.Event. Its two parts are hashed separately, so that subscribers
// with and without previous values share the first. In a subscription with row digests, a part
// with a long value ends with the head of that value's row (package rowdigest).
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
	size := minChangeBytes + len(e.Pair.Key) + len(e.Pair.Value) + headBytes(e.Row)
	if e.Previous != nil {
		size += pairBytes + len(e.Previous.Value) + headBytes(e.PreviousRow)
	}
	w := wire.Writer{B: make([]byte, 0, size)}
	w.Bool(e.Deleted)
	w.Bytes(e.Pair.Key)
	encodePair(&w, &e.Pair, e.Row)
	end := len(w.B)
	if e.Previous != nil {
		encodePair(&w, e.Previous, e.PreviousRow)
	}
	return Event{Change: w.B[:end:end], Previous: w.B[end:]}
}

func headBytes(row *rowdigest.Row) int {
	if row == nil {
		return 0
	}
	return rowdigest.HeadBytes
}

func encodePair(w *wire.Writer, p *changes.Pair, row *rowdigest.Row) {
	w.I64(p.Create)
	w.I64(p.Mod)
	w.I64(p.Version)
	w.I64(p.Lease)
	w.Bytes(p.Value)
	if row != nil {
		w.Raw(row.Head[:])
	}
}

// Decode is the inverse of Encode. The result aliases the event, and its rows have no digests.
func (x Event) Decode() (changes.Event, error) {
	r := wire.NewReader(x.Change)
	e := changes.Event{Deleted: r.Bool()}
	e.Pair, e.Row = decodePair(&r, r.Bytes(wire.MaxFrame))
	if err := r.Done(); err != nil || len(x.Previous) == 0 {
		return e, err
	}
	r = wire.NewReader(x.Previous)
	previous, row := decodePair(&r, e.Pair.Key)
	e.Previous, e.PreviousRow = &previous, row
	return e, r.Done()
}

func decodePair(r *wire.Reader, key []byte) (p changes.Pair, row *rowdigest.Row) {
	p = changes.Pair{Key: key, Create: r.I64(), Mod: r.I64(), Version: r.I64(), Lease: r.I64(), Value: r.Bytes(wire.MaxFrame)}
	if len(p.Value) == 0 {
		p.Value = nil
	}
	if r.Left() == rowdigest.HeadBytes {
		row = &rowdigest.Row{}
		copy(row.Head[:], r.Raw(rowdigest.HeadBytes))
	}
	return p, row
}

// digests are those of an event's parts. That of an absent previous pair is zero.
type digests struct{ change, previous wire.Digest }

// digests hashes an event that has been received. A malformed one gets digests for which no correct replica vouches.
func (x Event) digests() digests {
	e, err := x.Decode()
	if err != nil {
		e = changes.Event{}
	}
	if e.Row != nil {
		e.Row.Digest = rowdigest.Of(e.Row.Head, e.Pair.Key, e.Pair.Value)
	}
	if e.PreviousRow != nil {
		e.PreviousRow.Digest = rowdigest.Of(e.PreviousRow.Head, e.Pair.Key, e.Previous.Value)
	}
	return x.digestsWith(e)
}

// digestsWith hashes the encoding of e, apart from the values that its rows' digests stand for.
func (x Event) digestsWith(e changes.Event) (d digests) {
	if e.Row != nil {
		d.change = sumOutline(x.Change, e.Pair.Value, e.Row.Digest)
	} else {
		d.change = sha256.Sum256(x.Change)
	}
	if e.PreviousRow != nil {
		d.previous = sumOutline(x.Previous, e.Previous.Value, e.PreviousRow.Digest)
	} else if len(x.Previous) > 0 {
		d.previous = sha256.Sum256(x.Previous)
	}
	return d
}

// sumOutline hashes a part that ends with a value and a head, with their row's digest in their place.
func sumOutline(part, value []byte, row wire.Digest) wire.Digest {
	var small [256]byte
	return rowdigest.Sum(append(append(small[:0], part[:len(part)-len(value)-rowdigest.HeadBytes]...), row[:]...))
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

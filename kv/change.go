package kv

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Position names a change: the nth of a revision, from 0 on.
type Position struct {
	Revision int64
	Sub      uint32
}

// Changes reads what happened, in order, up to and with revision To, which must
// exist. What it finds never changes, whatever happens later; of keys that a user may not
// read it finds nothing.
type Changes struct {
	From   Position // the first change wanted; its revision is the compacted one or later
	To     int64
	PrevKV bool // with each key's pair as it was before, if that can still be read
	// Writers asks for each event's Writer. It needs protocol version 9.
	Writers bool
}

// Event is one change.
type Event struct {
	Deleted bool
	KV      KV  // as it was put; of one that was deleted Key and Mod alone
	Prev    *KV // as of the revision before; nil if the key is new, or it was not asked for
	// Writer is nil unless it was asked for, and for a change from before protocol version 9. Watches never have it.
	Writer *Writer
}

// ChangesReply answers Changes. It was cut if Next is not after To. Next is From while the
// changes of that revision are still being written, after a large delete. If a value and its
// previous one together exceed OpCeiling, their event may come alone and without Prev.
type ChangesReply struct {
	Events []Event
	Next   Position // where to go on; pass it back unchanged
}

// pageItems bounds the events or lease keys in an answer, each of which may take a lookup.
const pageItems = 4096

// continuesPrev marks the Sub of a Next within a revision that is read with PrevKV, from protocol
// version 2 on. Clients of the first release clear PrevKV after 16 pages, without telling the caller.
const continuesPrev = 1 << 31

func (s *store) changesOf(op Changes, keys Interval) (Reply, Code) {
	return s.changesUpTo(op, keys, maxCount, func(Position) {})
}

// changesUpTo is changesOf for at most so many events, and tells taken the position of each.
func (s *store) changesUpTo(op Changes, keys Interval, most int, taken func(Position)) (Reply, Code) {
	switch {
	case op.From.Revision < s.compacted, s.resumesInGap(op.From.Revision):
		return nil, CodeCompacted
	case op.To > s.revision:
		return nil, CodeFutureRevision
	}
	for _, p := range slices.Backward(s.pending().affecting(keys, op.To)) {
		if p.next.revision == op.From.Revision {
			return ChangesReply{Next: op.From}, CodeOK
		} else if p.next.revision > op.From.Revision {
			op.To = p.next.revision - 1
		}
	}
	if protocol.Has(s.protocol, protocol.PagedReads) {
		if most = min(most, pageItems); s.hasAllowance() {
			most = min(most, orderedItems)
		}
		op.PrevKV = op.PrevKV || op.From.Sub&continuesPrev != 0
		op.From.Sub &^= continuesPrev
	}
	reply := ChangesReply{Next: Position{Revision: op.To + 1}}
	from := max(op.From.Revision, 0)
	if from > op.To {
		return reply, CodeOK
	}
	s.scanChanges(keys, changeKey(from, op.From.Sub), changeKey(op.To+1, 0), func(row, value []byte) bool {
		at := Position{}
		at.Revision, at.Sub = splitChangeKey(row)
		if s.left--; s.left < 0 {
			return false
		}
		if s.room < 0 { // what was left out costs as much
			reply.Next = at
			return false
		}
		if _, _, key, _ := splitChange(value); !keys.Contains(key) || s.rights != nil && !s.rights.read.cover(Interval{Key: key}) {
			s.room -= 64 + len(value)
			return true
		}
		e := s.event(at, value, op)
		s.room -= e.size()
		if s.room < 0 && len(reply.Events) > 0 || len(reply.Events) == most {
			reply.Next = at
			return false
		}
		if e.size() > maxEncodedOp {
			e.Prev = nil
		}
		reply.Events = append(reply.Events, e)
		taken(at)
		return true
	})
	if protocol.Has(s.protocol, protocol.PagedReads) && op.PrevKV && reply.Next.Sub > 0 {
		reply.Next.Sub |= continuesPrev
	}
	return reply, CodeOK
}

// event is what one change row tells, with the additions that op asks for.
func (s *store) event(at Position, value []byte, op Changes) Event {
	kind, _, key, far := splitChange(value)
	e := Event{Deleted: kind == kindTombstone, KV: KV{Key: bytes.Clone(key), Mod: at.Revision}}
	var stored []byte
	if !e.Deleted || op.Writers {
		get, ok := s.borrow, false
		if s.hasAllowance() { // the slowest Get is faster
			get = s.rows.Get
		}
		stored, ok = get(versionKey(stem(key), at.Revision, at.Sub, kind))
		if !ok {
			panic("kv: a version row is missing")
		}
	}
	if op.Writers {
		e.Writer = writerOf(stored).orNil()
	}
	if !e.Deleted {
		var near []byte
		e.KV.Create, e.KV.Version, e.KV.Lease, near = meta(kind, stored)
		if !isFar(kind) {
			far = near
		}
		e.KV.Value = bytes.Clone(far)
	}
	if op.PrevKV && s.mayHavePrevious(&e) {
		e.Prev = s.pairAt(e.KV.Key, at.Revision-1)
	}
	return e
}

func (s *store) mayHavePrevious(e *Event) bool {
	return e.KV.Mod > s.compacted && (e.Deleted || e.KV.Version > 1)
}

// pairAt returns a key's pair as of a revision, or nil. A far value is not copied, because
// nothing is written before the answer is encoded.
func (s *store) pairAt(key []byte, revision int64) (pair *KV) {
	s.visit(Interval{Key: key}, revision, func(r row) bool {
		kv := s.pair(r, isFar(r.kind))
		if isFar(r.kind) {
			kv.Value = s.value(r)
		}
		pair = &kv
		return false
	})
	return pair
}

const (
	eventDeleted = 1 << iota
	eventPrev
	eventWriter
	eventsEnd
)

// size is what an event takes in a result.
func (e *Event) size() int {
	n := 1 + e.KV.size()
	if e.Prev != nil {
		n += e.Prev.size()
	}
	if e.Writer != nil {
		n += e.Writer.size()
	}
	return n
}

func (op Changes) encode(w *wire.Writer) {
	w.U8(opChanges)
	op.From.encode(w)
	w.I64(op.To)
	encodePrevAnd(w, op.PrevKV, op.Writers)
}

func (d *decoder) changes() Changes {
	op := Changes{From: d.position(), To: d.I64()}
	op.PrevKV, op.Writers = d.prevAnd(protocol.Writers)
	return op
}

func (p Position) encode(w *wire.Writer) {
	w.I64(p.Revision)
	w.U32(p.Sub)
}

func (d *decoder) position() Position { return Position{d.I64(), d.U32()} }

func (r ChangesReply) encode(w *wire.Writer) {
	w.U8(opChanges)
	encodeEvents(w, r.Events)
	r.Next.encode(w)
}

func encodeEvents(w *wire.Writer, events []Event) {
	w.U16(uint16(len(events)))
	size := 16 // for what follows them
	for i := range events {
		size += events[i].size()
	}
	w.B = slices.Grow(w.B, size)
	for i := range events {
		e := &events[i]
		var flags uint8
		if e.Deleted {
			flags |= eventDeleted
		}
		if e.Prev != nil {
			flags |= eventPrev
		}
		if e.Writer != nil {
			flags |= eventWriter
		}
		w.U8(flags)
		e.KV.encode(w)
		if e.Prev != nil {
			e.Prev.encode(w)
		}
		if e.Writer != nil {
			w.B = e.Writer.appendTo(w.B)
		}
	}
}

func (d *decoder) changesReply() Reply {
	return ChangesReply{Events: d.events(eventsEnd - 1), Next: d.position()}
}

// events reads events whose flags are at most maxFlags.
func (d *decoder) events(maxFlags uint8) (events []Event) {
	if n := d.Count(maxCount, 1+minKV+1); n > 0 {
		events = make([]Event, n)
	}
	for i := range events {
		flags := d.enum(maxFlags)
		events[i] = Event{Deleted: flags&eventDeleted != 0, KV: d.kv()}
		if flags&eventPrev != 0 {
			kv := d.kv()
			events[i].Prev = &kv
		}
		if flags&eventWriter != 0 {
			events[i].Writer = new(readWriter(&d.Reader))
		}
	}
	return events
}

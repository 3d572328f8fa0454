package kv

import "github.com/tagma-db/tagma/internal/base/wire"

const (
	opChangeLog  = 38
	opWritersLog = 39 // a ChangeLog with Writers
)

// ChangeLog is KeyChanges for a reader that resumes within a revision, such as a DynamoDB stream. Each change comes with
// its position, which a split preserves, its time and the previous pair. It needs protocol version 8.
type ChangeLog struct {
	Keys Interval
	From Position // after the compacted revision, whose changes have lost their previous pairs
	To   int64    // the last revision, which must exist
	// Count and Bytes lower the bounds of the answer. Its first change may exceed Bytes.
	Count uint16
	Bytes uint32
	// Writers asks for each change's Writer. It needs protocol version 9.
	Writers bool
}

// LoggedChange is the change at the position KV.Mod and Sub.
type LoggedChange struct {
	Event
	Sub    uint32
	Second int64 // since 1970; 0 if it was made before protocol version 8
}

// ChangeLogReply answers ChangeLog. It has all changes before Next, which is as in a ChangesReply, but may be compared.
type ChangeLogReply struct {
	Changes []LoggedChange
	Next    Position
}

func (s *store) changeLog(op ChangeLog) (Reply, Code) {
	if op.From.Revision <= s.compacted {
		return nil, CodeCompacted
	}
	s.room = int(min(op.Bytes, MaxPayload))
	var subs []uint32
	read := Changes{From: op.From, To: op.To, PrevKV: true, Writers: op.Writers}
	found, code := s.changesUpTo(read, op.Keys, int(op.Count), func(at Position) { subs = append(subs, at.Sub) })
	if code != CodeOK {
		return nil, code
	}
	page := found.(ChangesReply)
	revisions := make([]int64, len(page.Events))
	for i, e := range page.Events {
		revisions[i] = e.KV.Mod
	}
	reply := ChangeLogReply{Next: Position{page.Next.Revision, page.Next.Sub &^ continuesPrev}}
	for i, second := range s.secondsOf(revisions) {
		reply.Changes = append(reply.Changes, LoggedChange{page.Events[i], subs[i], second})
	}
	return reply, CodeOK
}

// Encode implements Op.
func (op ChangeLog) Encode() []byte { return encoded(op) }

func (op ChangeLog) encode(w *wire.Writer) {
	if op.Writers {
		w.U8(opWritersLog)
	} else {
		w.U8(opChangeLog)
	}
	op.Keys.encode(w)
	op.From.encode(w)
	w.I64(op.To)
	w.U16(op.Count)
	w.U32(op.Bytes)
}

func (d *decoder) changeLog(code uint8) Op {
	return ChangeLog{Keys: d.interval(), From: d.position(), To: d.I64(), Count: d.U16(), Bytes: d.U32(), Writers: code == opWritersLog}
}

func (r ChangeLogReply) encode(w *wire.Writer) {
	w.U8(opChangeLog)
	events := make([]Event, len(r.Changes))
	for i, c := range r.Changes {
		events[i] = c.Event
	}
	encodeEvents(w, events)
	for _, c := range r.Changes {
		w.U32(c.Sub)
		w.I64(c.Second)
	}
	r.Next.encode(w)
}

func (d *decoder) changeLogReply() Reply {
	var reply ChangeLogReply
	for _, e := range d.events(eventsEnd - 1) {
		reply.Changes = append(reply.Changes, LoggedChange{Event: e, Sub: d.U32(), Second: d.I64()})
	}
	reply.Next = d.position()
	return reply
}

package kv

import (
	"bytes"
	"cmp"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/machine"
)

const opVersions = 90

// Versions reads one page of a key's history, newest first, with the writers. It needs protocol version 9 and
// the permission to read the key, and may be a verified read. Programs use Client.KeyHistory of package client.
type Versions struct {
	Key []byte
	// Revision is where a first page begins; 0 is the present. It must not be compacted.
	Revision int64
	// From is zero for a first page. Otherwise it is the Next of the page before, and Revision is 0.
	// The read fails with CodeFutureRevision if the key has no version there.
	From Position
}

// VersionsReply answers Versions.
type VersionsReply struct {
	// Events are the puts and deletes from the compacted revision on, and then the earlier put whose value the
	// key still had at that revision. They have no Prev.
	Events []Event
	Next   Position // where the next page begins; zero after the last
	// CompleteFrom is the revision from which on the keyspace has every version. It is 1 unless
	// the history was compacted, or a recovery may have lost the whole keyspace.
	CompleteFrom int64
	Generation   int64 // as in a HistoryReply
}

// Encode implements Op.
func (op Versions) Encode() []byte { return encoded(op) }

func (op Versions) encode(w *wire.Writer) {
	w.U8(opVersions)
	w.Bytes(op.Key)
	w.I64(op.Revision)
	op.From.encode(w)
}

func (d *decoder) versions() Op {
	op := Versions{Key: d.key(MaxKey), Revision: d.I64(), From: d.position()}
	continues := op.From.Revision > 0 && op.Revision == 0
	if op.Revision < 0 || !op.first() && !continues {
		d.Fail()
	}
	return op
}

func (op Versions) first() bool { return op.From == Position{} }

func (r VersionsReply) encode(w *wire.Writer) {
	w.U8(opVersions)
	encodeEvents(w, r.Events)
	r.Next.encode(w)
	w.I64(r.CompleteFrom)
	w.I64(r.Generation)
}

func (d *decoder) versionsReply() Reply {
	return VersionsReply{Events: d.events(eventsEnd - 1), Next: d.position(), CompleteFrom: d.I64(), Generation: d.I64()}
}

// versionPage answers a Versions.
//
// # The problem
//
// A key's rows are not its history. The sweep deletes compacted rows later and in no fixed order, and the tombstone
// of a large delete is written later too. Each page may also come from another state, which the author of a
// receipt chooses. Yet the pages must join without a gap, and be equal on all replicas.
//
// # The steps
//
//  1. The first page begins with the tombstone that a pending delete has yet to write, if there is one.
//  2. The page takes the rows from the compacted revision on, none of which is ever swept. A later page must
//     begin with the very row that it asks for. A write stores its key's pending tombstone first, so a
//     state that has that row also has all older ones.
//  3. The page ends with the version that a read at the compacted revision finds, if that is older.
//
// For example, a key has rows at revisions 9, 7, 4 and 2, and the keyspace is compacted at 6. Its
// history is 9, 7 and 4, whether or not 2 has been swept, and is complete from revision 6.
//
// Verifiers repeat this read, so saved receipts depend on the rows that it visits and on the size of a page.
type versionPage struct {
	s     *store
	key   []byte
	from  Position // no version after it belongs to the page
	room  int      // bytes, which the last version may exceed
	reply VersionsReply
}

func (op Versions) run(s *store) (Reply, Code) {
	switch {
	case op.Revision > s.revision:
		return nil, CodeFutureRevision
	case op.Revision != 0 && op.Revision < s.compacted:
		return nil, CodeCompacted
	}
	s.limitPart()
	p := versionPage{s: s, key: op.Key, from: op.From, room: min(s.room, firstPartBytes)}
	p.reply.CompleteFrom, p.reply.Generation = p.completeFrom(), s.lineage().generation
	if op.first() {
		p.from = Position{cmp.Or(op.Revision, s.revision), ^uint32(0)}
		p.addPendingTombstone()
	} else if !p.canResume() {
		return nil, CodeFutureRevision
	}
	if p.addRetained() {
		p.addBase()
	}
	return p.reply, CodeOK
}

// completeFrom also covers a keyspace whose revisions begin with a gap. It may have had keys before
// a recovery that lost all its rows, and then no generation records that.
func (p *versionPage) completeFrom() int64 {
	s := p.s
	from := max(s.compacted, 1)
	if s.belowFloor() {
		return max(from, s.floor)
	}
	if gaps := s.readGaps(); len(gaps) > 0 && gaps[0].last == 1 {
		return max(from, gaps[0].next)
	}
	return from
}

// row returns the name of the key's first row that is not after a position.
func (p *versionPage) row(from Position) []byte {
	return versionKey(stem(p.key), from.Revision, from.Sub, 0)
}

// newestFrom calls found with the key's first row that is not after the start of the page.
func (p *versionPage) newestFrom(found func(row)) {
	p.s.scan(p.row(p.from), past(stem(p.key)), func(name []byte, value func() []byte) bool {
		found(rowOf(name, value))
		return false
	})
}

func rowOf(name []byte, value func() []byte) row {
	stem, mod, sub, kind := splitVersion(name)
	return row{stem: stem, mod: mod, sub: sub, kind: kind, load: value}
}

// canResume reports whether the state has the version with which a later page begins, unless that is compacted.
func (p *versionPage) canResume() (ok bool) {
	if p.from.Revision < p.s.compacted {
		return true
	}
	p.newestFrom(func(r row) { ok = Position{r.mod, r.sub} == p.from })
	return ok
}

// addPendingTombstone is step 1.
func (p *versionPage) addPendingTombstone() {
	pending := p.s.pending().affecting(Key(p.key), p.from.Revision)
	if len(pending) == 0 {
		return
	}
	p.newestFrom(func(r row) {
		deletion := pending.covering(r)
		if r.kind == kindTombstone || deletion == nil || deletion.next.revision < p.s.compacted {
			return
		}
		by := deletion.by
		if by.Cause.inherits() {
			by = by.inheriting(r.record())
		}
		p.add(Event{Deleted: true, KV: KV{Key: p.key, Mod: deletion.next.revision}, Writer: by.orNil()})
	})
}

// addRetained is step 2. It reports whether the page has all those rows.
func (p *versionPage) addRetained() (all bool) {
	lo, hi := p.row(p.from), at(stem(p.key), max(p.s.compacted, 1)-1)
	all = true
	if bytes.Compare(lo, hi) < 0 {
		p.s.scan(lo, hi, func(name []byte, value func() []byte) bool {
			all = p.offer(rowOf(name, value))
			return all
		})
	}
	return all
}

// addBase is step 3.
func (p *versionPage) addBase() {
	compacted := p.s.compacted
	if compacted <= 1 {
		return
	}
	keys := Key(p.key)
	p.s.visitStored(keys, compacted, p.s.pending().affecting(keys, compacted), func(r row) bool {
		listed := r.mod > p.from.Revision || r.mod == p.from.Revision && r.sub > p.from.Sub // on an earlier page
		if r.mod < compacted && !listed {
			p.offer(r)
		}
		return false
	})
}

// offer adds a row, or ends the page before it. It reads nothing of a row that it leaves out, so that a proof has at most one long value beyond its room.
func (p *versionPage) offer(r row) (added bool) {
	if p.room <= 0 {
		p.reply.Next = Position{r.mod, r.sub}
		return false
	}
	e := Event{Deleted: r.kind == kindTombstone, KV: KV{Key: p.key, Mod: r.mod}, Writer: writerOf(r.record()).orNil()}
	if !e.Deleted {
		e.KV = p.s.pair(r, false)
	}
	p.add(e)
	return true
}

func (p *versionPage) add(e Event) {
	p.reply.Events, p.room = append(p.reply.Events, e), p.room-e.size()
}

// WriterOf returns the writer of a pair that a Range has found in the same rows, or nil if it has none. It reads
// only rows that the Range has read, so the proof of that shows the writer too. It is not meant for applications.
func (Machine) WriterOf(rows machine.Rows, pair KV) (w *Writer) {
	rows.Scan(at(stem(pair.Key), pair.Mod), past(stem(pair.Key)), func(_, stored []byte) bool {
		w = writerOf(stored).orNil()
		return false
	})
	return w
}

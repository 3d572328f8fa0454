package group

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// This file is the sending side of a move, which transfers keyspaces to another group while they are in use.
//
// Stopping the keyspaces for the whole copy would make them unavailable for too long, and copying them once
// while they change would lose writes. So the source works like the live migration of a virtual machine, doing
// a little at the end of each slot:
//
//  1. It scans the moving rows from a cursor, and "cuts" them into chunks, each of one or more pages. The pages
//     are stored in replicated rows, from which the target's members fetch them. It cuts no more while eight
//     pages are unacknowledged, and fits their size to the rate of the acknowledgements (pagesize.go).
//  2. It keeps serving. A row that is written or deleted behind the cursor is marked "dirty", and is sent again
//     after the scan. Clients that add data faster than it is copied are throttled (pace.go).
//  3. After the scan, it "seals" when an acknowledgement arrives and the backlog of dirty and unacknowledged
//     rows fits one page (see sealBytes), or fits 32 pages and has stopped shrinking. From then on it does not
//     serve the keyspaces, and cannot cancel by itself.
//  4. It sends the remaining dirty rows. The last chunk carries the seal: the times, the policy number and the
//     sequence number from which the target must go on [I14]. The target then has exactly the rows that the
//     source had at the seal [I12].
//
// Before the seal, the source cancels the move if the target stops acknowledging, or if the backlog does not
// shrink enough in spite of the throttling (pace.go).
//
// For example, the scan has reached row m when a client writes rows c and t. Row c is marked dirty, while t
// needs no mark, because the scan will read its new value. After the scan, an acknowledgement leaves only c to
// send. The source seals, and sends c in the last chunk. Clients wait only from then until the target opens.
//
// Protocol 2 differs in two ways. Once writers have overdrawn their credit by 128 pages, step 3 seals with a
// backlog of any size. And the source cancels instead of sealing if its agreed time is far ahead (timeAhead).
//
// See docs/internals/protocol/moves.md.

const (
	creditPages   = 32     // that writers may add before a move slows them down
	overdraft     = 4      // times that credit: a threshold for debts, and for writes that outrun the copy
	throttleLimit = 30_000 // ms of throttling without an acknowledgement, after which a move is cancelled
	chunksPerSlot = 2
)

type write struct {
	key   []byte
	size  int64
	payer []byte
}

func (s *State) allowance() int64 { return creditPages * s.Policy.Settings.PageBytes }

// Wrote is told of every write to Env.All and to the keyspaces in it.
func (s *State) Wrote(key, value []byte) {
	if s.Status.Phase == directory.Sending && s.moving(key) {
		s.slot.writes = append(s.slot.writes, write{bytes.Clone(key), rowSize(key, value), s.slot.payer})
	}
}

// Throttles reports whether some requests that grow a keyspace may have to wait.
func (s *State) Throttles(keyspace []byte) bool { return s.Copies(keyspace) && s.throttling() }

// Delays reports whether a client's requests that grow a keyspace must wait. Each acknowledged page gives
// writers credit for half its size, which holds such requests to about half the speed of the copy.
func (s *State) Delays(e *Env, keyspace []byte, client auth.PublicKey) bool {
	return s.Throttles(keyspace) && (!s.paced() || readDebt(e, debtKey(keyspace, client)) > s.freeDebt())
}

// throttling reports whether any writer may have to wait.
func (s *State) throttling() bool {
	if s.paced() {
		return s.pace.owed > s.freeDebt()
	}
	return s.move.credit <= 0
}

func pageKey(number uint64) []byte { return binary.BigEndian.AppendUint64([]byte{rowPage}, number) }

// Page returns an unacknowledged page by its control.PageNumber, or nil.
func Page(e *Env, number uint64) []byte {
	raw, _ := e.Control.Get(pageKey(number))
	return raw
}

// acknowledge drops the pages up to a control.PageNumber.
func (s *State) acknowledge(e *Env, number uint64) {
	for t := &s.move; control.PageNumber(s.Status.Move, t.acked) < number; t.pages = t.pages[1:] {
		t.acked++
		e.Control.Delete(pageKey(control.PageNumber(s.Status.Move, t.acked)))
		t.bytes += uint64(t.pages[0].size)
		t.credit, t.throttledAt, s.slot.acked = min(t.credit+s.repay(e, t.pages[0].size/2), s.allowance()), 0, true
	}
}

// send ends a slot at the source: it notes what has changed, seals if it can, and cuts pages.
func (s *State) send(e *Env) {
	t := &s.move
	if s.Status.Phase == directory.Sending {
		s.startPace(e)
		s.markDirty(e)
		s.notePace(e)
		s.fitPages(e)
		if s.throttling() && t.throttledAt == 0 {
			t.throttledAt, s.slot.Touched = s.running(e), true
		}
		switch sealable := s.sealable(); {
		case sealable && s.timeAhead(e), !sealable && s.outrun(), s.deadline() != 0 && s.running(e) >= s.deadline():
			s.setPhase(directory.Aborted)
			return
		case sealable:
			ranges := s.Orders.Move.Ranges
			t.seal = seal{time: e.Time, policy: s.Policy.Number, seq: e.Seq + s.SeqOffset, spans: s.spans.cover(ranges)}
			s.stopClocks(e)
			s.setSpans(e, s.spans.without(ranges))
			s.setPhase(directory.Sealed)
		}
	}
	for range chunksPerSlot {
		if s.mayCut() {
			s.cut(e)
		}
	}
}

// mayCut reports whether the window has room for a chunk, and there are rows for one.
func (s *State) mayCut() bool {
	t := &s.move
	return len(t.pages) < control.Window && !t.complete && (!t.scanned || t.dirty >= s.pageBytes() || s.Status.Phase == directory.Sealed)
}

// sealable reports whether the source may stop serving now. That needs an acknowledgement in this very slot,
// which shows that the target was alive a moment ago: after the seal, the keyspaces are unavailable until it
// opens.
func (s *State) sealable() bool {
	t, left := &s.move, s.move.backlog()
	forced := t.credit < -overdraft*s.allowance()
	if s.paced() { // a larger backlog would pause all the moving keyspaces for too long
		forced = s.copiedInVain() > s.allowance() && left <= s.allowance()
	}
	return s.slot.acked && t.scanned && (left <= s.sealBytes() || forced)
}

// stopClocks records in the seal what the lease clocks of the moving ranges show, and the group's running time,
// so that the target can continue them from there.
func (s *State) stopClocks(e *Env) {
	if !s.has(protocol.ClockRecovery) {
		return
	}
	seal, ranges, running := &s.move.seal, s.Orders.Move.Ranges, s.running(e)
	for _, x := range s.floors.cover(ranges) {
		seal.time = x.At(seal.time)
	}
	for i, x := range seal.spans {
		seal.spans[i].Clock = Clock{floor: x.At(running), offset: running - x.At(running)}
	}
	s.setFloors(e, s.floors.without(ranges))
}

// markDirty charges the slot's writes and marks those behind the cursor.
func (s *State) markDirty(e *Env) {
	t := &s.move
	for _, w := range s.slot.writes {
		added := w.size
		if t.scanned || bytes.Compare(w.key, t.cursor) < 0 {
			key := append([]byte{rowDirty}, w.key...)
			if old, ok := e.Control.Get(key); ok {
				added -= int64(binary.BigEndian.Uint64(old))
			}
			e.Control.Set(key, binary.BigEndian.AppendUint64(nil, uint64(w.size)))
			t.dirty += added
		}
		if s.slot.Touched = true; s.paced() {
			s.charge(e, w.payer, added)
		} else {
			t.credit = min(t.credit-added, s.allowance())
		}
	}
}

// cut writes the next chunk into the cluster keyspace, from where members serve its pages.
func (s *State) cut(e *Env) {
	t, size := &s.move, s.pageBytes()
	var k chunk
	if t.scanned {
		k.rows = s.takeDirty(e, size)
	} else {
		s.scan(e, size, true, func(key, value []byte) { k.rows = append(k.rows, change{bytes.Clone(key), bytes.Clone(value), true}) })
	}
	t.complete, s.slot.Touched = s.Status.Phase == directory.Sealed && t.dirty == 0, true
	k.last, k.seal, k.skipped, k.stamped = t.complete, t.seal, s.skipped, s.stampedForTarget()
	for rest := k.encode(); len(rest) > 0; {
		raw := append([]byte{pageFinal}, rest[:min(len(rest), int(size))]...)
		if rest = rest[len(raw)-1:]; len(rest) > 0 {
			raw[0] = pageContinued
		}
		t.pages = append(t.pages, page{sha256.Sum256(raw), int64(len(raw))})
		e.Control.Set(pageKey(control.PageNumber(s.Status.Move, t.acked+uint64(len(t.pages)))), raw)
	}
}

func (s *State) takeDirty(e *Env, budget int64) (rows []change) {
	e.Control.Scan([]byte{rowDirty}, []byte{rowDirty + 1}, func(key, value []byte) bool {
		size := int64(binary.BigEndian.Uint64(value))
		if budget -= size; budget < 0 && rows != nil || len(rows) == s.stepRows() {
			return false
		}
		rows, s.move.dirty = append(rows, change{key: bytes.Clone(key[1:])}), s.move.dirty-size
		return true
	})
	for i, x := range rows {
		value, exists := e.All.Get(x.key)
		rows[i].value, rows[i].exists = bytes.Clone(value), exists
		e.Control.Delete(append([]byte{rowDirty}, x.key...))
	}
	return rows
}

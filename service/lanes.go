package service

// Lanes make a call take effect at most once, and let its caller learn the outcome after a lost reply.
//
// The client's session already runs one operation at most once. But when it gives up, the operation may
// have run, or may run later. A second operation must then find out which, and rule out the late run.
//
//  1. Each concurrent caller has a lane: one of its client key's slots, a random owner number and a counter.
//     An operation carries those, and a deadline on the keyspace's lease clock.
//  2. It runs only before the deadline, if no other owner has the slot, and if its counter is above the slot's.
//     If it has written anything, it overwrites the slot's row with its counter and result. A refusal writes nothing.
//  3. After an unknown outcome, the caller never sends the operation again. It sends opSettle, which returns the
//     stored result, or else makes sure that the operation will not run. Only then does the caller try anew.
//  4. A row lasts until a minute after the latest deadline that it covers. By then, no late copy can run.
//
// For example, Claim number 7 is delayed and its caller times out. opSettle finds counter 6, stores 7 as
// cancelled and says so. The caller sends number 8, which is refused with ErrEmpty. When 7 arrives, it does
// not run, although a job has been added since, so the refusal that the caller saw is the truth.

import (
	"bytes"
	"encoding/binary"

	"github.com/tagma-db/tagma/machine"
)

const (
	laneSlots = 1 << 14 // of each client key in each keyspace

	maxDeadlineMillis = 5 * 60 * 1000 // ahead of the lease clock
	laneGraceMillis   = 60 * 1000
	laneSweepMillis   = 60 * 1000
	lanesPerSweep     = 256
)

// laneRecord is the row of a slot.
type laneRecord struct {
	owner, number uint64
	expiry        int64
	result        []byte // may alias the rows
}

func decodeLaneRecord(row []byte) laneRecord {
	return laneRecord{uint64At(row, 0), uint64At(row, 1), int64(uint64At(row, 2)), row[min(len(row), 3*8):]}
}

// lane is a slot as one operation finds it.
type lane struct {
	rows    machine.Rows
	id      opID
	now     int64 // on the lease clock
	lag     int64
	key     []byte
	scratch []byte // for its next row
	record  laneRecord
	stored  bool // the slot has a row
	live    bool // which has not expired
}

func (tx *Tx) openLane(id opID) lane {
	key := binary.BigEndian.AppendUint16(append(append(tx.laneKey[:0], rowLane), tx.caller[:]...), id.slot)
	l := lane{rows: tx.rows, id: id, now: tx.time - tx.lag, lag: tx.lag, key: key, scratch: tx.laneRow[:0]}
	row, stored := l.rows.Get(key)
	l.record, l.stored = decodeLaneRecord(row), stored
	l.live = stored && l.record.expiry >= l.now
	return l
}

func (l *lane) taken() bool { return l.live && l.record.owner != l.id.owner }

// answer returns the result of an operation that must not run, or nil. Its deadline may be aheadMillis away.
func (l *lane) answer(aheadMillis int64) []byte {
	switch own := l.live && !l.taken(); {
	case own && l.record.number == l.id.number:
		return bytes.Clone(l.record.result)
	case own && l.record.number > l.id.number:
		return statusForgotten.with(nil)
	case l.id.deadline < l.now || l.id.deadline > l.now+aheadMillis:
		return statusBadTime.with(appendUint64(nil, uint64(l.now)))
	case l.taken():
		return statusLaneTaken.with(nil)
	}
	return nil
}

// settle returns the result that an operation has had, or makes sure that it never runs.
func (l *lane) settle() []byte {
	// A caller's first deadline is by its own clock, which is ahead of the lease clock by the lag.
	answer, cancelled := l.answer(maxDeadlineMillis+max(l.lag, 0)), statusCancelled.with(nil)
	switch {
	case answer == nil:
		l.store(cancelled)
	case status(answer[0]) == statusLaneTaken: // and it must stay so until the deadline
		if l.record.expiry < l.id.deadline {
			l.record.expiry = l.id.deadline
			l.write()
		}
	case status(answer[0]) != statusBadTime:
		return answer
	case l.id.deadline > l.now || l.id.deadline < l.now-laneGraceMillis:
		return statusForgotten.with(nil)
	}
	return cancelled
}

func (l *lane) store(result []byte) {
	l.record = laneRecord{l.id.owner, l.id.number, max(l.record.expiry, l.id.deadline+laneGraceMillis), result}
	l.write()
	if !l.stored && lanesDue(l.rows) == 0 {
		l.rows.Set([]byte{rowLaneSweep}, appendUint64(nil, uint64(min(l.record.expiry, l.now+maxDeadlineMillis)+1)))
	}
}

func (l *lane) write() {
	r := l.record
	l.rows.Set(l.key, append(appendUint64(l.scratch, r.owner, r.number, uint64(r.expiry)), r.result...))
}

// lanesDue returns the time of the next sweep, or 0 if there are no lanes.
func lanesDue(rows machine.Rows) int64 {
	sweep, _ := rows.Get([]byte{rowLaneSweep})
	return int64(uint64At(sweep, 0))
}

// sweepLanes takes one step of a pass that deletes the expired rows.
func sweepLanes(rows machine.Rows, now int64) {
	sweepKey, lo, hi := []byte{rowLaneSweep}, []byte{rowLane}, []byte{rowLane + 1}
	sweep, ok := rows.Get(sweepKey)
	if !ok || int64(uint64At(sweep, 0)) > now {
		return
	}
	var expired [][]byte
	var next []byte
	seen, size := 0, 0
	rows.Scan(append([]byte{rowLane}, sweep[8:]...), hi, func(key, row []byte) bool {
		if seen++; seen > lanesPerSweep || size/64 >= stepCost {
			next = bytes.Clone(key[1:])
		} else if decodeLaneRecord(row).expiry < now {
			expired = append(expired, bytes.Clone(key))
		}
		size += len(row)
		return next == nil
	})
	for _, key := range expired {
		rows.Delete(key)
	}
	if next != nil {
		rows.Set(sweepKey, append(appendUint64(nil, uint64(now+1)), next...))
		return
	}
	left := false
	rows.Scan(lo, hi, func(_, _ []byte) bool { left = true; return false })
	if left {
		rows.Set(sweepKey, appendUint64(nil, uint64(now+laneSweepMillis)))
	} else {
		rows.Delete(sweepKey)
	}
}

package service

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Timers run on their keyspace's lease clock, which lags behind the agreed time, and the target of a restore has
// another lag than the backup. No single step may rewrite all timers, and the target's lag is known only at the end:
//
//  1. RestoreRow adds to each timer the lag that it was set with, which gives its agreed time. That is too late if
//     the clocks were ahead then, so a timer gets at most its whole delay from now, as a lease gets its TTL.
//  2. FinishRestore stores the target's lag as an offset. From then on, timers run on the lease clock plus that.
//
// For example, a timer of 24 hours is set at 12:00, when the lag is 6 hours, and is stored as 6:00 of the next day.
// The restore makes that 12:00. If the target's lag is an hour, the timer fires at 11:00 of its lease clock.

var offsetKey = []byte{rowTimerOffset}

func convertsTimers(rows machine.Rows) bool {
	return protocol.Has(machine.ProtocolOf(rows), protocol.RestoredTimers)
}

// timerOffset returns by how much the timers' clock is ahead of the lease clock.
func timerOffset(rows machine.Rows) int64 {
	if !convertsTimers(rows) {
		return 0 // without a read, which would change what a call costs
	}
	stored, _ := rows.Get(offsetKey)
	return int64(uint64At(stored, 0))
}

// timerOffset reads the offset within a handler, which must not take a panic of the rows for its own.
func (tx *Tx) timerOffset() int64 {
	defer tx.notePanic()
	return timerOffset(tx.rows)
}

// restoreTimerRow takes step 1, and reports whether it has dealt with a row of the backup.
func restoreTimerRow(rows machine.Rows, key, value []byte) bool {
	switch {
	case len(key) == 0 || !convertsTimers(rows):
		return false
	case key[0] == rowDue && len(key) > 1+8 && len(value) >= 8+1 && beginConversion(rows):
		at := uint64(max(restoredTime(rows, key, value), 1))
		timer := slices.Concat([]byte{rowTimer}, key[1+8:])
		rows.Set(timer, appendUint64(nil, at))
		rows.Set(dueKey(at, timer), append(appendUint64(nil, 0), value[8:]...))
		return true
	case key[0] == rowTimer: // the index comes first, and has written it unless the restore began before the upgrade
		_, converted := rows.Get(key)
		return converted
	}
	return key[0] == rowTimerOffset
}

// restoredTime returns the agreed time for a row of the index. A row from before protocol version 7 has no delay.
func restoredTime(rows machine.Rows, key, value []byte) int64 {
	at, delay := int64(uint64At(key[1:], 0))+int64(uint64At(value, 0)), int64(uint64At(value[8+1:], 0))
	if clock, ok := rows.(interface{ RestoreTime() int64 }); ok && delay != 0 {
		return min(at, clock.RestoreTime()+delay)
	}
	return at
}

// beginConversion reports whether this restore converts timers, which an offset of zero records. One that
// has stored a timer before the upgrade converts none, because one offset cannot fit both kinds.
func beginConversion(rows machine.Rows) bool {
	if _, begun := rows.Get(offsetKey); begun {
		return true
	} else if at, _ := firstTimer(rows); at != 0 {
		return false
	}
	rows.Set(offsetKey, appendUint64(nil, 0))
	return true
}

// finishTimerRestore takes step 2.
func finishTimerRestore(rows machine.Rows, call machine.Call) {
	if !convertsTimers(rows) {
		return
	}
	if _, converted := rows.Get(offsetKey); converted {
		rows.Set(offsetKey, appendUint64(nil, uint64(call.LeaseLag)))
	}
}

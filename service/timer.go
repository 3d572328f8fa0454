package service

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/tagma-db/tagma/machine"
)

// Timer is a set of stored timers, at most one for each key. They fire in the order of their times,
// also while no client calls. They do not run while their keyspace is paused for a move to another group.
// Keys are as those of a [Map].
type Timer[K comparable] struct{ keys keyCodec[K] }

// NewTimer declares a set of timers. Its name is part of the stored rows, so it must never change.
func NewTimer[K comparable](name string) Timer[K] { return Timer[K]{newKeyCodec[K](rowTimer, name)} }

// Handle registers the function that runs when a timer fires. If it fails, its writes are discarded, the
// nodes log the cause, and the timer fires again after a second. That delay doubles up to an hour.
// A nil handler retires the timers, which are then dropped when they fire; see [Service.Since].
func (t Timer[K]) Handle(s *Service, f func(tx *Tx, key K) error) {
	var h *timerHandler
	if f != nil {
		h = &timerHandler{handler{name: t.keys.name}, func(tx *Tx, key []byte) error { return f(tx, t.keys.decode(tx.state(), key)) }}
	}
	s.timers.register(s, t.keys.name, h)
}

// Set makes the timer of a key fire once after a delay, of at least a millisecond. It replaces any earlier
// time. The call fails with [ErrFailed] if the timer has no handler.
func (t Timer[K]) Set(tx *Tx, key K, after time.Duration) {
	if tx.service.timers.at(t.keys.name, tx.version) == nil {
		tx.abort(fmt.Errorf("the timer %q has no handler in version %d; register one with Timer.Handle", t.keys.name, tx.version))
	}
	timer := t.keys.encode(tx.state(), key)
	tx.cancelTimer(timer)
	tx.setTimer(timer, max(after.Milliseconds(), 1), 0)
}

// Cancel stops the timer of a key, which need not be set.
func (t Timer[K]) Cancel(tx *Tx, key K) { tx.cancelTimer(t.keys.encode(tx.state(), key)) }

type timerHandler struct {
	handler
	fire func(tx *Tx, key []byte) error
}

const (
	timersPerStep      = 64
	firstRetryMillis   = 1000
	longestRetryMillis = 3600 * 1000
	mostDoublings      = 12
)

// dueKey returns the key of a timer in the index by time. timer is the key of its own row.
func dueKey(at uint64, timer []byte) []byte {
	return append(appendUint64([]byte{rowDue}, at), timer[1:]...)
}

func (tx *Tx) setTimer(timer []byte, afterMillis int64, failures byte) {
	lag := tx.lag - tx.timerOffset()
	at := uint64(max(tx.time-lag+afterMillis, 1))
	tx.set(timer, appendUint64(nil, at))
	due := append(appendUint64(nil, uint64(lag)), failures)
	if convertsTimers(tx.rows) {
		due = appendUint64(due, uint64(afterMillis))
	}
	tx.set(dueKey(at, timer), due)
}

func (tx *Tx) cancelTimer(timer []byte) {
	if stored, ok := tx.get(timer); ok {
		tx.delete(dueKey(uint64At(stored, 0), timer))
		tx.delete(timer)
	}
}

// firstTimer returns the first row of the index by time, and that time on the lease clock. at is 0 if there is none.
func firstTimer(rows machine.Rows) (at int64, due row) {
	rows.Scan([]byte{rowDue}, []byte{rowDue + 1}, func(key, value []byte) bool {
		at, due = int64(uint64At(key[1:], 0)), row{key: bytes.Clone(key), value: bytes.Clone(value)}
		return false
	})
	if at != 0 {
		at = max(at-timerOffset(rows), 1)
	}
	return at, due
}

// fireTimers looks for each timer anew, because a handler may cancel the next.
func (s *Service) fireTimers(rows machine.Rows, now int64) {
	for fired, cost := 0, 0; fired < timersPerStep && cost < stepCost; fired++ {
		at, due := firstTimer(rows)
		if at == 0 || at > now {
			return
		}
		cost += s.fire(rows, due, now)
	}
}

// fire returns the cost of the handler's writes, also if they are discarded.
func (s *Service) fire(rows machine.Rows, due row, now int64) (cost int) {
	lag, failures := int64(uint64At(due.value, 0))+timerOffset(rows), due.value[8]
	timer := slices.Concat([]byte{rowTimer}, due.key[1+8:])
	begin := func() *Tx {
		tx := s.begin(rows, machine.Call{Time: now + lag, LeaseLag: lag, MachineVersion: machine.MachineVersionOf(rows)})
		tx.delete(due.key)
		tx.delete(timer)
		return tx
	}
	tx := begin()
	defer tx.end()
	name, key, _ := cutName(timer[1:])
	h := s.timers.at(string(name), tx.version)
	if h == nil { // a later version has retired it
		tx.commit()
		return tx.cost()
	}
	failure := h.run(tx.state(), func() error { return h.fire(tx, key) })
	if cost = tx.cost(); failure != "" {
		machine.Pay(rows, cost)
		h.log(failure.Error)
		tx = begin()
		defer tx.end()
		tx.setTimer(timer, min(int64(firstRetryMillis)<<failures, longestRetryMillis), min(failures+1, mostDoublings))
	}
	tx.commit()
	return cost
}

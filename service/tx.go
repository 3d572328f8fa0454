package service

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"github.com/tagma-db/tagma/machine"
)

// Tx is the transaction in which the handler of a method or timer runs. Its writes, events and timers
// take effect together if the handler returns no error, and otherwise not at all. A *Tx is also a [View].
type Tx struct {
	view
	service *Service
	time    int64 // agreed time, in milliseconds
	lag     int64 // of the lease clock, on which timers run
	floor   uint64

	protocol int // of the call

	positions   []event // what takes the keyspace's next versions, in order
	writes      int
	written     int // bytes
	usesReserve bool

	laneKey [1 + 32 + 2]byte
	laneRow [64]byte // enough for a short result
}

// idleTxs spares most calls their allocations.
var idleTxs = sync.Pool{New: func() any { return new(Tx) }}

// event is a token if it has no topic.
type event struct {
	topic string
	value []byte
}

func (s *Service) begin(rows machine.Rows, call machine.Call) *Tx {
	tx := idleTxs.Get().(*Tx)
	buffer := tx.buffer
	*tx = Tx{view: newView(rows, call), service: s, time: call.Time, lag: call.LeaseLag, floor: call.Floor, protocol: call.Protocol}
	tx.buffer = buffer
	return tx
}

// end discards what was not committed. tx must not be used again.
func (tx *Tx) end() {
	clear(tx.buffer.rows)
	*tx = Tx{view: view{buffer: writeBuffer{tx.buffer.rows[:0], tx.buffer.order[:0]}}}
	idleTxs.Put(tx)
}

// Now returns the time that the replicas have agreed on, in UTC and whole milliseconds. Use it instead of
// [time.Now]. It never goes back from one method call to the next. In a timer's handler it is earlier
// by as long as the keyspace was paused for moves since the timer was set.
func (tx *Tx) Now() time.Time { return time.UnixMilli(tx.time).UTC() }

// NewToken returns a number above every token and event position that the keyspace has handed out, even if
// it has since been deleted, restored from a backup or recovered. Use it for IDs and fencing tokens.
// Tokens leave numbers out; a [Counter] does not.
func (tx *Tx) NewToken() uint64 {
	tx.takePosition(event{})
	defer tx.notePanic()
	last := eventLog.Version(tx.rows)
	if last == 0 {
		last = tx.floor
	}
	return last + uint64(len(tx.positions))
}

func (tx *Tx) takePosition(e event) {
	tx.count(len(e.value))
	tx.positions = append(tx.positions, e)
}

// set and delete keep their arguments.
func (tx *Tx) set(key, value []byte) {
	tx.count(len(key) + len(value))
	tx.buffer.put(row{key: key, value: value})
}

func (tx *Tx) delete(key []byte) {
	tx.count(len(key))
	tx.buffer.put(row{key: key, deleted: true})
}

func (tx *Tx) count(size int) {
	tx.writes, tx.written = tx.writes+1, tx.written+size
	if tx.writes > maxWrites || tx.written > maxWrittenBytes {
		tx.abort(ErrTooLarge)
	}
}

// cost returns about what the writes cost, in the unit of [machine.Pay].
func (tx *Tx) cost() int { return tx.writes + tx.written/64 }

func (tx *Tx) commit() {
	for _, w := range tx.buffer.rows {
		if w.deleted {
			tx.rows.Delete(w.key)
		} else {
			tx.rows.Set(w.key, w.value)
		}
	}
	call := machine.Call{Time: tx.time - tx.lag, Floor: tx.floor} // events expire by the lease clock
	for _, e := range tx.positions {
		if e.topic == "" {
			eventLog.Advance(tx.rows, call)
		} else if _, err := eventLog.Append(tx.rows, call, e.topic, e.value); err != nil {
			panic(err) // Emit has checked the limits
		}
	}
	if len(tx.positions) == 0 && tx.writes > 0 {
		eventLog.Advance(tx.rows, call)
	}
}

type row struct {
	key, value []byte
	deleted    bool
}

// writeBuffer has the last write of each key, at most maxWrites.
type writeBuffer struct {
	rows  []row   // in the order of their first writes
	order []int32 // indexes of rows, by ascending key
}

func (b *writeBuffer) at(i int) *row { return &b.rows[b.order[i]] }

// search returns the place in order of the first key that is not below key.
func (b *writeBuffer) search(key []byte) (i int, found bool) {
	return slices.BinarySearchFunc(b.order, key, func(index int32, key []byte) int { return bytes.Compare(b.rows[index].key, key) })
}

func (b *writeBuffer) put(r row) {
	if i, found := b.search(r.key); found {
		*b.at(i) = r
	} else {
		b.order, b.rows = slices.Insert(b.order, i, int32(len(b.rows))), append(b.rows, r)
	}
}

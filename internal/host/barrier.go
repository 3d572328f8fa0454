package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// syncBarrier holds outgoing messages back until every log record before them is
// durable. It also translates log positions, which other writers advance too, into
// the count of durable records that the core expects.
type syncBarrier struct {
	log       Log
	positions []uint64 // of the core's records that are not yet durable, ascending
	durable   uint64   // number of the core's records that are
	synced    uint64   // position up to which the log is durable
	last      uint64   // position of the last record
	carried   int      // records of the core that the last Carry returned
	gates     []gate   // ascending by position, at most mostGates
	needSync  bool
}

// gate is sends that wait for a log position.
type gate struct {
	position uint64
	sends    []message.Send
}

// mostGates is how many steps' sends wait at most. What finds no room is lost as
// on a link, and repeated.
const mostGates = 4096

// persist appends the records of one step and returns its sends if they may leave now.
func (b *syncBarrier) persist(e *pbft.Effects) []message.Send {
	for _, record := range e.Records {
		b.last = b.log.Append(record)
		b.positions = append(b.positions, b.last)
	}
	b.needSync = b.needSync || e.Sync
	if b.last <= b.synced {
		return e.Sends
	}
	if len(e.Sends) > 0 && len(b.gates) < mostGates {
		b.gates = append(b.gates, gate{b.last, slices.Clone(e.Sends)})
		b.needSync = true // what is repeated asks for none, but may wait for one
	}
	return nil
}

// appendOwn appends a record of the host's, requests a sync and returns the position.
func (b *syncBarrier) appendOwn(record []byte) uint64 {
	b.last, b.needSync = b.log.Append(record), true
	return b.last
}

// release counts the records that have become durable and sends what waited for them.
func (b *syncBarrier) release(send func([]message.Send)) {
	n, _ := slices.BinarySearch(b.positions, b.synced+1)
	b.positions = slices.Delete(b.positions, 0, n)
	b.durable += uint64(n)
	for ; len(b.gates) > 0 && b.gates[0].position <= b.synced; b.gates = b.gates[1:] {
		send(b.gates[0].sends)
	}
}

// truncated notes that the records of the last Carry end at position.
func (b *syncBarrier) truncated(position uint64) {
	b.positions, b.last = append(b.positions, slices.Repeat([]uint64{position}, b.carried)...), position
}

// reset forgets the records and sends of a core whose epoch has ended.
func (b *syncBarrier) reset() { b.positions, b.durable, b.gates = nil, 0, nil }

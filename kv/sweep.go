package kv

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Sweep reports whether all compacted history has been deleted, which replicas do in the
// background after a Compact. It needs protocol version 2.
type Sweep struct {
	// Defragment, once that is done, makes every replica return the freed disk space.
	Defragment bool
}

// SweepReply answers Sweep.
type SweepReply struct{ Done bool }

const (
	opSweep  = 60
	tagSweep = 60

	// sweptAll as position.sub says that the compacted revision itself has been swept.
	sweptAll = 1<<32 - 1
)

// sweepKey is a row that exists while compacted history remains. It holds the time of the last step.
var sweepKey = []byte{tagSweep}

// Encode implements Op.
func (op Sweep) Encode() []byte { return encoded(op) }

func (op Sweep) encode(w *wire.Writer) {
	w.U8(opSweep)
	w.Bool(op.Defragment)
}

func (r SweepReply) encode(w *wire.Writer) {
	w.U8(opSweep)
	w.Bool(r.Done)
}

// LimitsOperationBytes implements machine.SizeLimiter.
func (Machine) LimitsOperationBytes() {}

func isSweep(op Op) bool {
	_, ok := op.(Sweep)
	return ok
}

func (s *store) runSweep(op Sweep) (Reply, Code) {
	s.sweep(s.backgroundStep(sweepStep))
	if op.Defragment && s.sweepDone() {
		machine.Defragment(s.rows)
	}
	return SweepReply{Done: s.sweepDone()}, CodeOK
}

// sweepEnd is where the sweep stops. From protocol version 2 on it includes the compacted
// revision, so that deleting keys and compacting at that revision frees their values.
func (s *store) sweepEnd() position {
	if !protocol.Has(s.protocol, protocol.Sweeps) {
		return position{revision: s.compacted}
	}
	return position{s.compacted, sweptAll}
}

func (s *store) sweepDone() bool {
	end := s.sweepEnd()
	return s.swept.revision > end.revision || s.swept.revision == end.revision && s.swept.sub >= end.sub
}

// scheduleSweep follows a step of the sweep, and has Expire take the next one.
func (s *store) scheduleSweep() {
	switch {
	case !protocol.Has(s.protocol, protocol.Sweeps):
	case s.sweepDone():
		s.rows.Delete(sweepKey)
	default:
		s.rows.Set(sweepKey, binary.BigEndian.AppendUint64(nil, uint64(max(s.now, 1))))
	}
}

// orSweepDue returns the earlier of a due time and that of the sweep; 0 is never.
func orSweepDue(rows machine.Rows, due int64) int64 {
	if !protocol.Has(machine.ProtocolOf(rows), protocol.Sweeps) {
		return due
	}
	if value, ok := rows.Get(sweepKey); ok {
		if at := int64(binary.BigEndian.Uint64(value)); due == 0 || at < due {
			return at
		}
	}
	return due
}

// backgroundStep returns the size of a step that is repeated until some work is done. A request to any
// keyspace waits for several of those in a row, so from protocol version 8 on they are a quarter as large.
func (s *store) backgroundStep(full int) int {
	if protocol.Has(s.protocol, protocol.ShortSteps) {
		return full / 4
	}
	return full
}

// continueSweep takes one step of a scheduled sweep.
func continueSweep(rows machine.Rows, time int64) {
	if orSweepDue(rows, 0) == 0 {
		return
	}
	before := readHead(rows)
	s := newStore(rows, before, machine.Call{Time: time, Protocol: machine.ProtocolOf(rows)})
	s.sweep(s.backgroundStep(sweepStep))
	s.commit(before)
}

// valueLength is the length of a row's value, which it avoids reading if it can.
func valueLength(rows machine.Rows, key []byte) int {
	if r, ok := rows.(interface{ ValueLength([]byte) int }); ok {
		return r.ValueLength(key)
	}
	value, _ := rows.Get(key)
	return len(value)
}

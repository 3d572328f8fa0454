package host

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// flushedMark is the log record that names the slot up to which the rows are
// durable (docs/internals/protocol/durability.md D4). It is written after the flush returned.
func flushedMark(seq uint64) []byte {
	w := wire.Writer{}
	w.U8(0)
	w.U64(seq)
	return w.B
}

func flushMark(record []byte) (uint64, bool) {
	if len(record) != 9 || record[0] != 0 {
		return 0, false
	}
	r := wire.NewReader(record[1:])
	return r.U64(), true
}

// Carry returns the records with which a new log begins from which all older
// ones are dropped, given the slot up to which the rows are durable now. It
// returns nil if the log still holds slots that are kept nowhere else: flush
// again, later. The driver hands the records to the log as they are and calls
// Carried with the position of the last.
func (h *Host) Carry(flushed uint64) [][]byte {
	var e pbft.Effects
	if !h.PrepareCarry(flushed) || !h.replica.Carry(message.Seq(flushed), &e) {
		return nil
	}
	h.barrier.carried = len(e.Records)
	return append(append(h.epochs.retained(flushed), e.Records...), flushedMark(flushed))
}

// Carried says that the records of Carry are durable, the last at position.
func (h *Host) Carried(position uint64) {
	h.barrier.truncated(position)
	h.Synced(position)
}

// PrepareCarry reports whether Carry would return records now. Unlike Carry, it does not oblige
// the driver to truncate the log. If it reports false, the host works towards a later success.
func (h *Host) PrepareCarry(flushed uint64) bool {
	if h.state.Seq <= uint64(h.state.checkpoints.settled) {
		h.state.saveExecuted() // a replica that is behind may not reach another checkpoint for long
	}
	if h.epochs.enterAt != 0 || h.replica == nil || h.stateSync.repair != nil {
		return false
	}
	if !h.replica.PrepareCarry(message.Seq(flushed)) {
		h.flushFrom = h.state.store.Applied() + 1 // a flush right after a save has the most time
		return false
	}
	return true
}

// limitArchive gives executed requests as much memory as the write buffers have.
func (h *Host) limitArchive() {
	if h.state.journal != 0 {
		h.replica.LimitArchive(h.state.journal)
	}
}

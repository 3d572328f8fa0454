package host

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/packed"
)

// fetchRows searches for rows that differ and asks for them. When none is left it installs
// the state; the core hears of that once it is durable.
func (s *stateSync) fetchRows(t *transfer) {
	if !t.searching && !t.searched && len(t.missing) < rowWindow && s.at.now >= t.rested {
		t.searching = true
		t.into.Search(func(f engine.Found) {
			t.searching, t.searched, t.rested = false, f.Over, s.at.now+message.Ticks(f.Cost/searchRate)
			t.stats.Looked += f.Looked
			t.miss(f.Missing)
			if s.preempt == nil || !s.preempt() { // else this transfer is over
				s.advance()
			}
		})
	}
	if t == s.transfer && !t.done && t.askRows() {
		if s.selection != nil && s.selection.Widen() {
			s.beginSelection(t) // the next tick goes on
			return
		}
		s.state.Replace(t.record)
		t.into.Install(s.state.Seq, s.state.Encode())
		t.done, s.needFlush = true, true
	}
}

// progressFlushTime is the least number of ticks between two flushes that only keep a transfer's progress.
// Each adds a table to the store, and so more work for its merges.
const progressFlushTime = 1000

// takeFlush reports whether an installed state, or the progress towards one, waits for a flush, and forgets it.
func (s *stateSync) takeFlush() bool {
	need := s.needFlush
	s.needFlush = false
	if t := s.transfer; t != nil && t.into != nil && s.at.now >= s.nextFlush && t.into.NeedsFlush() {
		s.nextFlush = s.at.now + progressFlushTime
		return true
	}
	return need
}

// durable reports whether a flush up to a slot covers the state that was installed.
func (s *stateSync) durable(flushed uint64) bool {
	return s.transfer != nil && s.transfer.done && flushed == s.state.Seq
}

// askRows asks for missing rows and reports whether all rows are as they should be.
func (t *transfer) askRows() bool {
	for len(t.missing) > 0 {
		if t.pick() < 0 {
			return false
		}
		b, size := &rowBatch{}, 0
		for _, row := range t.missing {
			if size += len(row.Key) + int(min(row.Length, askSize)); len(b.rows) == message.MaxStateItems || len(b.rows) > 0 && size > askSize {
				break
			}
			b.rows = append(b.rows, row)
		}
		t.askBatch(b)
		t.missing = t.missing[len(b.rows):]
	}
	t.repeatRows()
	return t.searched && !t.awaitsRows()
}

// askBatch sends a fetch of rows. There must be a source to pick.
func (t *transfer) askBatch(b *rowBatch) {
	a, items := &ask{part: message.StateRows, batch: b, rows: len(b.rows)}, make([]message.StateItem, len(b.rows))
	for i, row := range b.rows {
		items[i].Key = row.Key
		a.size += len(row.Key) + int(min(row.Length, wire.MaxFrame))
	}
	b.fetches++
	t.ask(a, items)
}

// miss adds rows to those to ask for, which are in the order in which they are served.
func (t *transfer) miss(rows []packed.Row) {
	if len(rows) > 0 {
		t.missing = append(t.missing, rows...)
		slices.SortFunc(t.missing, func(a, b packed.Row) int { return bytes.Compare(a.Key, b.Key) })
	}
}

func (t *transfer) takeRows(a *ask, items [][]byte) bool {
	b := a.batch
	items = items[min(a.rows-len(b.rows), len(items)):] // other answers have brought the first ones
	n := t.into.TakeRows(b.rows, items)
	t.stats.Rows += uint64(n)
	if b.rows = b.rows[n:]; !b.open() {
		b.rows = nil // an overdue fetch may keep the batch for long
	}
	return n == len(items)
}

// NeedsFlush reports whether the rows must become durable soon, and forgets
// it: the driver flushes them and calls Flushed.
func (h *Host) NeedsFlush() bool {
	need := h.stateSync.takeFlush()
	if h.flushFrom != 0 && h.state.store.Applied() >= h.flushFrom {
		need, h.flushFrom = true, 0
	}
	return need
}

// Flushed says that the rows are durable up to the step of a slot. A state that
// was installed counts once the log says so too (D4).
func (h *Host) Flushed(seq uint64) {
	if !h.stateSync.durable(seq) {
		return
	}
	h.stateSync.installedAt = h.barrier.appendOwn(flushedMark(seq))
}

// installed ends the transfer: its state is durable up to a log position.
func (h *Host) installed(position uint64) {
	if h.stateSync.installedAt == 0 || position < h.stateSync.installedAt {
		return
	}
	h.stateSync.end()
	h.stateSync.fetched.Installed++
	h.state.damaged = false
	h.subscriptions.hub.EndAll()
	if h.o.Audit != nil {
		h.o.Audit.Transferred(h.cfg.Group, h.state.Seq)
	}
	h.step(pbft.Installed{Seq: message.Seq(h.state.Seq), Time: h.state.Time, History: h.state.History, Over: h.exec.Over()})
	h.closed(h.epochs.closing)
	h.watchers.review()
	h.sign(false)
	h.drain()
}

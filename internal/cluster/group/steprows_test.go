package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

const smallRows = 2*maxStepRows + 1 // they fit a page of 1 MiB

// writeSmallRows fills the outgoing ranges in one slot.
func (h *harness) writeSmallRows() {
	h.runSlot(func() {
		for i := range smallRows {
			key := rowIn(outgoing, byte(i>>8), byte(i))
			h.e.All.Set(key, []byte{1})
			h.Wrote(key, []byte{1})
		}
	})
}

// acknowledgeAll acknowledges pages until the last one, and returns how many rows each had.
func (h *harness) acknowledgeAll() (rows []int) {
	for page := uint64(1); page < 100; page++ {
		var k chunk
		codec.MustDecode(Page(h.e, control.PageNumber(1, page))[1:], &k)
		if rows = append(rows, len(k.rows)); k.last {
			break
		}
		h.agree(ackFact(page))
	}
	return rows
}

func (h *harness) storedRows() (count int) {
	h.e.All.Scan(nil, nil, func(_, _ []byte) bool { count++; return true })
	return count
}

func TestMoveStepsHaveBoundedRows(t *testing.T) {
	for _, x := range []struct {
		name    string
		version int
		dirty   bool // the rows are written after the scan
		most    int
	}{
		{"scanned", protocol.Newest, false, maxStepRows},
		{"dirty", protocol.Newest, true, maxStepRows},
		{"protocol 2", protocol.V2, false, smallRows},
	} {
		h := foundedAt(t, 1, x.version)
		h.Policy.Settings.PageBytes = directory.MaxPageBytes
		if x.dirty {
			h.startSending()
			h.writeSmallRows()
		} else {
			h.writeSmallRows()
			h.startSending()
		}
		total, most := 0, 0
		for _, rows := range h.acknowledgeAll() {
			total, most = total+rows, max(most, rows)
		}
		h.expect(total == smallRows && most == x.most, "%s: %d rows were sent, up to %d in a page", x.name, total, most)

		h.order(func(o *directory.Orders) { o.Move.Stage = directory.Moved })
		most = smallRows - h.storedRows()
		for slots := 0; h.Status.Phase != directory.Clean && slots < 100; slots++ {
			before := h.storedRows()
			h.runSlot(func() {})
			most = max(most, before-h.storedRows())
		}
		h.expect(h.storedRows() == 0 && most == x.most, "%s: %d rows are left, after up to %d were deleted in a slot", x.name, h.storedRows(), most)
	}
}

func TestCancelledMoveDeletesItsMarksInBoundedSteps(t *testing.T) {
	h := foundedAt(t, 1, protocol.Newest)
	h.Policy.Settings.PageBytes = directory.MaxPageBytes
	h.startSending()
	h.sizer = pageSizer{move: 1, size: directory.MaxPageBytes} // or the source would send the dirty rows at once
	h.writeSmallRows()
	marks := func() (count int) {
		h.e.Control.Scan([]byte{rowDirty}, []byte{rowDirty + 1}, func(_, _ []byte) bool { count++; return true })
		return count
	}
	left := marks()
	h.expect(left == smallRows, "%d rows are dirty", left)
	h.order(func(o *directory.Orders) { o.Move.Stage = directory.Cancelled })
	for slots := 0; left > 0 && slots < 100; slots++ {
		h.expect(left-marks() <= maxStepRows, "a slot has deleted %d marks", left-marks())
		left = marks()
		h.runSlot(func() {})
	}
	h.expect(left == 0 && h.storedRows() == smallRows, "%d marks and %d rows are left", left, h.storedRows())
}

func TestCleaningSharesOneBudgetBetweenPagesAndMovedRows(t *testing.T) {
	h := founded(t, 1)
	h.Policy.Settings.PageBytes = directory.MaxPageBytes
	h.writeSmallRows()
	h.startSending()
	h.acknowledgeAll()
	h.order(func(o *directory.Orders) { o.Move.Stage = directory.Moved })
	h.e.Control.Set([]byte{rowPage}, make([]byte, cleanBytes))
	before := h.storedRows()
	h.runSlot(func() {})
	h.expect(before > 0 && h.storedRows() == before, "a slot whose budget is spent leaves %d of %d rows", h.storedRows(), before)
}

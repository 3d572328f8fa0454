package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// overwriting returns a page that sets one row to the page's number.
func overwriting(page byte) control.Statement {
	return pageFact(uint64(page), chunk{rows: []change{{key: rowIn(incoming), value: []byte{page}, exists: true}}})
}

func (h *harness) storedPages() (count int) {
	h.e.Control.Scan([]byte{rowPage}, []byte{rowPage + 1}, func(_, _ []byte) bool {
		count++
		return true
	})
	return count
}

func TestEarlyPagesAreImportedInOrder(t *testing.T) {
	const last = control.Window
	for _, restarts := range []bool{false, true} {
		h := founded(t, 1)
		h.startReceiving()
		h.agree(overwriting(last + 1))
		h.agree(pageFact(last, lastChunk(seal{})))
		for page := byte(last - 1); page > 1; page-- {
			st := overwriting(page)
			h.agree(st)
			h.expect(!h.Standing(h.e, &st).Open, "page %d is stored, and still wanted", page)
		}
		h.expect(h.storedPages() == last-1 && !h.stores(rowIn(incoming)) && h.Due() == 0, "I12: %d pages are stored, %d imported", h.storedPages(), h.Progress().Pages)

		h.agree(overwriting(1))
		for pages := uint64(2); h.Status.Phase == directory.Receiving; pages++ {
			if restarts {
				h.State = Load(h.e, h.genesis)
			}
			if h.Progress().Pages != pages || h.Due() == 0 {
				t.Fatalf("%d pages are imported, want %d; a slot is due at %d", h.Progress().Pages, pages, h.Due())
			}
			h.runSlot(func() {})
		}
		value, _ := h.e.All.Get(rowIn(incoming))
		h.expect(h.serving(incoming) && value[0] == last-1 && h.storedPages() == 0, "I12: the target is %s with the row of page %d", h.Status.Phase, value[0])
	}
}

func TestOneMemberCannotStoreAnEarlyPage(t *testing.T) {
	h, _ := inPhase(t, directory.Receiving)
	h.say(overwriting(3), 4)
	forged := overwriting(4)
	forged.Value = overwriting(5).Value
	h.agree(forged)
	h.expect(h.storedPages() == 0, "I13: %d pages are stored", h.storedPages())
}

func TestEarlyPagesEndWithTheirMove(t *testing.T) {
	h, _ := inPhase(t, directory.Receiving)
	h.agree(pageFact(3, lastChunk(seal{})))
	h.agree(pageFact(2, chunkOf(rowIn(staying, 1))))
	h.expect(h.Status.Phase == directory.Aborted && h.Due() == 0, "I12: after a bad page the target is %s", h.Status.Phase)
	h.order(func(o *directory.Orders) { o.Move.Stage = directory.Cancelled })
	h.expect(h.Status.Phase == directory.Clean && h.storedPages() == 0, "the target is %s with %d pages", h.Status.Phase, h.storedPages())
}

func TestProtocol2DiscardsAnEarlyPage(t *testing.T) {
	h := foundedAt(t, 1, protocol.V2)
	h.startReceiving()
	h.agree(overwriting(2))
	h.agree(overwriting(1))
	h.expect(h.Progress().Pages == 1 && h.storedPages() == 0, "%d pages are imported and %d stored", h.Progress().Pages, h.storedPages())
}

func TestSourceFillsItsWindowWithoutRequests(t *testing.T) {
	h := sendingRows(t, 20)
	for range control.Window {
		if h.Due() != 0 && h.Due() <= h.e.Present {
			h.runSlot(func() {})
		}
	}
	h.expect(len(h.move.pages) == control.Window && h.Due() > h.e.Present, "%d pages are cut, and a slot is due at %d", len(h.move.pages), h.Due())
}

// A replica that forgot a stored page would import it in another slot than its peers.
func TestRestartFindsEveryEarlyPage(t *testing.T) {
	h := founded(t, 1)
	h.startReceiving()
	for page := byte(2); page <= control.Window; page++ {
		h.agree(overwriting(page))
		loaded := Load(h.e, h.genesis).move.early
		h.expect(loaded == h.move.early, "with page %d, a restart finds %v instead of %v", page, loaded, h.move.early)
	}
}

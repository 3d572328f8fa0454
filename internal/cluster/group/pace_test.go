package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// pacedSource returns a source of protocol 3 with a long copy ahead of it.
func pacedSource(t *testing.T) *harness {
	h := founded(t, 1)
	h.put(rowIn(outgoing), 200*256)
	h.startSending()
	return h
}

func writerKey(number int) auth.PublicKey { return auth.PublicKey{byte(number), byte(number >> 8)} }

func (h *harness) bill(writer, size int) {
	key, value := rowIn(outgoing, byte(writer), byte(writer>>8)), make([]byte, size)
	h.runSlot(func() { h.Bill(nameIn(outgoing), writerKey(writer), func() { h.Wrote(key, value) }) })
}

func (h *harness) waits(writer int) bool {
	return h.Delays(h.e, nameIn(outgoing), writerKey(writer))
}

func TestDebtsAreRepaidInTurn(t *testing.T) {
	h := pacedSource(t)
	h.put(rowIn(outgoing, 9, 9), 1<<20)
	h.expect(h.move.credit == h.allowance(), "a free write used credit")
	h.bill(1, 1<<20)
	h.bill(2, 100)
	h.expect(h.waits(1) && h.waits(2) && !h.waits(3), "exactly the debtors must wait")
	h.expect(!h.Delays(h.e, nameIn(staying), writerKey(1)), "a debtor waits in a keyspace that stays")
	h.agree(ackFact(4))
	h.expect(h.waits(1) && !h.waits(2), "a small debt waits for a large one")
	h.agree(ackFact(70))
	h.expect(h.pace.owed == 0 && h.move.credit > 0 && h.move.throttledAt == 0, "after 70 pages %d bytes are owed", h.pace.owed)
}

func TestManyDebtorsEndTheMove(t *testing.T) {
	h := pacedSource(t)
	for writer := range maxOwed {
		h.bill(writer, 1<<15)
	}
	h.expect(h.Status.Phase == directory.Sending && h.freeDebt() == 0, "the group is %s, and allows a debt of %d", h.Status.Phase, h.freeDebt())
	h.bill(maxOwed, 1)
	h.expect(h.Status.Phase == directory.Aborted && !h.waits(1), "with %d bytes owed the group is %s", h.pace.owed, h.Status.Phase)
	h.order(func(o *directory.Orders) { o.Move.Stage = directory.Cancelled })
	for i := 0; i < 1000 && h.Status.Phase != directory.Clean; i++ {
		h.runSlot(func() {})
	}
	h.expect(readDebt(h.e, debtKey(nameIn(outgoing), writerKey(1))) == 0, "a debt outlives its move")
}

func TestSourceWaitsLongerForASlowTarget(t *testing.T) {
	h := pacedSource(t)
	for page, limit := range []int64{stallLimit, patience * (stallLimit - 1)} {
		h.expect(h.Due() == h.e.Time+limit, "the source is due in %d ms, want %d", h.Due()-h.e.Time, limit)
		h.wait(limit - 1)
		h.runSlot(func() {})
		h.expect(h.Status.Phase == directory.Sending, "the move was cancelled early")
		if page == 0 {
			h.agree(ackFact(1))
		}
	}
	h.wait(1)
	h.runSlot(func() {})
	h.expect(h.Status.Phase == directory.Aborted, "a stalled move is %s", h.Status.Phase)
}

// Writes that are never held back, such as expiry, keep the backlog from shrinking. The limit is a replicated result.
func TestCopyThatGainsNothingEndsTheMove(t *testing.T) {
	for excess, want := range []directory.Phase{directory.Sending, directory.Aborted} {
		h := founded(t, 1)
		h.put(rowIn(outgoing), 1)
		h.startSending()
		h.put(rowIn(outgoing, 0), int(2*h.allowance()))
		limit, page := 128*h.Policy.Settings.PageBytes, uint64(1)
		for ; h.Status.Phase == directory.Sending && h.copiedInVain()+h.move.pages[0].size <= limit; page++ {
			h.put(rowIn(outgoing, byte(page)), 512)
			h.agree(ackFact(page))
		}
		if h.Status.Phase != directory.Sending {
			t.Fatalf("after %d bytes without progress the group is %s", h.copiedInVain(), h.Status.Phase)
		}
		// Pages differ in size, so the count is adjusted for the next one to end at the boundary.
		h.pace.lowestAt = h.move.bytes + uint64(h.move.pages[0].size) - uint64(limit) - uint64(excess)
		h.agree(ackFact(page))
		h.expect(h.Status.Phase == want, "%d bytes beyond 128 pages without progress, the group is %s, want %s", excess, h.Status.Phase, want)
	}
}

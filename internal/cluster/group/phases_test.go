package group

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestPhaseFollowsTheOrders(t *testing.T) {
	for _, x := range []struct {
		from         directory.Phase
		stage        directory.Stage
		sourceLost   bool
		want         directory.Phase
		serves, kept bool
	}{
		{directory.Sending, directory.Copying, false, directory.Sending, true, true},
		{directory.Sending, directory.Cancelling, false, directory.Aborted, true, true},
		{directory.Sending, directory.Cancelled, false, directory.Clean, true, true},
		{directory.Sealed, directory.Copying, false, directory.Sealed, false, true},
		{directory.Sealed, directory.Cancelling, false, directory.Sealed, false, true},
		{directory.Sealed, directory.Cancelled, false, directory.Clean, true, true},
		{directory.Sealed, directory.Moved, false, directory.Clean, false, false},
		{directory.Receiving, directory.Copying, true, directory.Receiving, false, true},
		{directory.Receiving, directory.Cancelling, false, directory.Receiving, false, true},
		{directory.Receiving, directory.Cancelling, true, directory.Aborted, false, true},
		{directory.Arrived, directory.Cancelling, true, directory.Arrived, false, true},
		{directory.Receiving, directory.Cancelled, false, directory.Clean, false, false},
		{directory.Open, directory.Cancelling, true, directory.Open, true, true},
		{directory.Open, directory.Moved, false, directory.Clean, true, true},
	} {
		h, moved := inPhase(t, x.from)
		h.order(func(o *directory.Orders) { o.Move.Stage, o.Move.SourceLost = x.stage, x.sourceLost })
		h.expect(h.Status.Phase == x.want && h.serving(moved) == x.serves && h.stores(rowIn(moved)) == x.kept,
			"I15: %+v: the group is %s, serves %t, has the row %t", x, h.Status.Phase, h.serving(moved), h.stores(rowIn(moved)))
		h.expect(h.serving(staying) && h.stores(rowIn(staying)), "I12: %+v: a keyspace outside the move is gone", x)
		status := h.Status
		h.order(func(*directory.Orders) {})
		h.expect(h.Status == status, "%+v: the same orders again changed the status to %+v", x, h.Status)
	}
}

func TestSealedSourceJumpsOnlyFromProtocol7(t *testing.T) {
	for version, want := range map[int]bool{protocol.V6: false, protocol.Newest: true} {
		h, _ := inPhase(t, directory.Sealed)
		h.Policy.Protocol = version
		h.order(func(o *directory.Orders) { o.Move.Stage, o.Move.SourceLost = directory.Cancelled, true })
		h.expect(h.Floor() > 0 == want, "under protocol %d, the floor of versions is %d", version, h.Floor())
	}
}

func TestTargetNeverOpensACancelledMove(t *testing.T) {
	h, _ := inPhase(t, directory.Receiving)
	h.move.seal = lastChunk(seal{}).seal
	h.order(func(o *directory.Orders) { o.Move.Stage = directory.Cancelled })
	h.expect(!h.serving(incoming), "I12: the target serves the ranges of a cancelled move")
}

// scattered returns spans of one position each, from the start of some ranges.
func scattered(r directory.Ranges, count int) (s spans) {
	for i := range uint64(count) {
		s = append(s, span{Range: directory.Range{Lo: r[0].Lo + i, Hi: r[0].Lo + i + 1}})
	}
	s[count-1].Hi = r[0].Hi
	return s
}

func TestMoveThatCannotFinishIsAborted(t *testing.T) {
	ahead := func(h *harness) { h.e.Time += 2*h.e.Epoch.Config.Params.TimeBound + 1 }
	for name, run := range map[string]func(*harness){
		"time ahead at the start":      func(h *harness) { ahead(h); h.startReceiving() },
		"time ahead at the seal":       func(h *harness) { h.startSending(); ahead(h); h.agree(ackFact(1)) },
		"too many spans at the source": func(h *harness) { h.spans = scattered(outgoing, maxMoveSpans+1); h.startSending() },
		"too many spans at the target": func(h *harness) { h.spans = scattered(staying, maxSpans-maxMoveSpans+1); h.startReceiving() },
	} {
		h := foundedAt(t, 1, protocol.V2) // later versions move whatever the time
		run(h)
		h.expect(h.Status.Phase == directory.Aborted, "%s: the group is %s", name, h.Status.Phase)
	}
}

func TestTargetAcceptsOnlyTheMovingRanges(t *testing.T) {
	malformed := pageFact(2, chunk{})
	for name, page := range map[string]control.Statement{
		"a row of the target":           pageFact(2, chunkOf(rowIn(staying, 1))),
		"a row without a keyspace":      pageFact(2, chunkOf([]byte{0, 0, 0, 0})),
		"a row of the cluster keyspace": pageFact(2, chunkOf(slices.Concat(clusterHash[:], []byte{1, rowPolicy}))),
		"a foreign due entry":           pageFact(2, chunkOf(slices.Concat(dueHash[:], []byte{1, 0}, nameIn(staying)))),
		"a seal of more ranges":         pageFact(2, chunk{last: true, seal: seal{spans: spans{}.cover(directory.Everything())}}),
		"a seal of too many spans":      pageFact(2, chunk{last: true, seal: seal{spans: scattered(directory.Everything().Without(staying), maxMoveSpans+1)}}),
		"trailing bytes":                control.NewStatement(malformed.Topic, malformed.ID, malformed.Number, append(malformed.Value, 0)),
	} {
		h, _ := inPhase(t, directory.Receiving)
		h.Orders.Move.Ranges = directory.Everything().Without(staying)
		if name == "a row of the cluster keyspace" {
			h.Orders.Move.Ranges = directory.Everything()
		}
		h.agree(page)
		h.expect(h.Status.Phase == directory.Aborted && !h.stores(rowIn(staying, 1)), "I12: %s: the target is %s", name, h.Status.Phase)
	}
}

func TestPagesApplyInOrder(t *testing.T) {
	h, _ := inPhase(t, directory.Receiving)
	h.agree(pageFact(3, chunkOf(rowIn(incoming, 3))))
	h.expect(!h.stores(rowIn(incoming, 3)) && h.Progress().Pages == 1, "I12: page 3 was applied before page 2")
}

func TestNothingGoesBackAtTheOpen(t *testing.T) {
	h, _ := inPhase(t, directory.Receiving)
	h.agree(pageFact(2, lastChunk(seal{time: h.e.Time + 1, seq: 500})))
	h.expect(!h.serving(incoming), "I14: the target opened before the time of the seal")
	h.wait(1)
	h.runSlot(func() {})
	h.expect(h.serving(incoming) && h.e.Seq+h.SeqOffset == 500, "I14: the target is %s at Call.Seq %d", h.Status.Phase, h.e.Seq+h.SeqOffset)

	h, _ = inPhase(t, directory.Arrived)
	h.agree(h.policyFact(2))
	h.expect(h.serving(incoming) && h.SeqOffset == 0, "I14: the target is %s with offset %d", h.Status.Phase, h.SeqOffset)
}

func TestSourceCannotSetTheTargetsTime(t *testing.T) {
	const far = 1<<63 - 1
	h, _ := inPhase(t, directory.Receiving)
	h.agree(pageFact(2, lastChunk(seal{time: far})))
	h.expect(h.serving(incoming) && h.CallTime(nameIn(incoming), h.e.Time) == far, "I14: the target is %s at time %d", h.Status.Phase, h.CallTime(nameIn(incoming), h.e.Time))
	h.expect(h.CallTime(nameIn(staying), h.e.Time) == h.e.Time && h.Running(h.e.Time) <= maxRunning, "running time is %d", h.Running(h.e.Time))
}

// sendingRows returns a source whose moving rows take a page each.
func sendingRows(t *testing.T, rows byte) *harness {
	h := founded(t, 1)
	for i := range rows {
		h.put(rowIn(outgoing, i), 100)
	}
	h.startSending()
	return h
}

func TestSourceDropsOnlyPagesThatAWeakQuorumAcknowledges(t *testing.T) {
	h := sendingRows(t, 4)
	h.say(ackFact(2), 4)
	h.expect(h.Progress().Pages == 0, "I13: one member acknowledged %d pages", h.Progress().Pages)
	h.say(ackFact(1), 5)
	h.expect(h.Progress().Pages == 1 && Page(h.e, control.PageNumber(1, 2)) != nil, "I13: %d pages are acknowledged, want 1", h.Progress().Pages)
}

func TestSourceSealsOnlyAtTheLastPage(t *testing.T) {
	h := sendingRows(t, 20)
	for h.Status.Phase == directory.Sending {
		h.agree(ackFact(h.Progress().Pages + 1))
		h.expect(len(h.move.pages) <= control.Window, "%d pages are unacknowledged", len(h.move.pages))
	}
	h.expect(h.Status.Phase == directory.Sealed && h.Progress().Pages >= 19, "the source is %s after %d of 20 pages", h.Status.Phase, h.Progress().Pages)

	h = sendingRows(t, 20)
	all := control.EncodeOp(1, &control.Witness{Statements: []control.Statement{ackFact(uint64(len(h.move.pages)))}})
	h.runSlot(func() { // in one slot, so that no further page is cut
		h.Execute(h.e, testKeys[4], all)
		h.Execute(h.e, testKeys[5], all)
	})
	h.expect(h.Status.Phase == directory.Sending, "the source is %s before it has read all rows", h.Status.Phase)
}

func TestTargetOpensWithTheRowsOfTheSeal(t *testing.T) {
	source, target := sendingRows(t, 20), founded(t, 1)
	target.spans = spans{}.cover(staying)
	target.order(func(o *directory.Orders) { o.Move = directory.Move{Number: 1, Target: 1, Ranges: outgoing} })
	source.expect(source.Copies(nameIn(outgoing)) && !source.Copies(nameIn(staying)), "the source holds back the wrong keyspaces")
	for page := uint64(1); target.Status.Phase == directory.Receiving; page++ {
		if page < 12 { // the scan has passed these rows
			source.put(rowIn(outgoing, byte(page-1)), 90)
		}
		number := control.PageNumber(1, page)
		target.agree(control.NewStatement(control.TopicPage, number%control.Window, number, Page(source.e, number)))
		source.agree(ackFact(page))
	}
	source.expect(!source.serving(outgoing) && target.serving(outgoing), "I12: the source is %s, and the target %s", source.Status.Phase, target.Status.Phase)
	source.e.All.Scan(nil, nil, func(key, want []byte) bool {
		got, _ := target.e.All.Get(key)
		source.expect(slices.Equal(got, want), "I12: row %x has %d bytes, not %d", key, len(got), len(want))
		return true
	})
}

func TestLastPageWaitsForEveryDirtyRow(t *testing.T) {
	h, _ := inPhase(t, directory.Sending)
	h.runSlot(func() {
		for i := range byte(10) {
			h.Wrote(rowIn(outgoing, i), make([]byte, 100))
		}
		h.markDirty(h.e)
		h.setPhase(directory.Sealed) // as when writers have outrun the copy
	})
	h.expect(h.move.dirty > 0 && !h.move.complete, "I12: with %d dirty bytes, the last page is cut: %t", h.move.dirty, h.move.complete)
}

func TestSourceCopiesOnlyMovingRows(t *testing.T) {
	h, due := founded(t, 1), slices.Concat(dueHash[:], []byte{1, 0}, nameIn(staying))
	h.put(due, 5000)
	h.startSending()
	h.put(rowIn(staying), 5000)
	h.expect(len(h.move.pages) == 1 && h.move.dirty == 0, "I12: %d pages and %d dirty bytes for ranges without rows", len(h.move.pages), h.move.dirty)
	h.agree(ackFact(1))
	h.order(func(o *directory.Orders) { o.Move.Stage = directory.Moved })
	h.expect(h.Status.Phase == directory.Clean && h.stores(due), "I15: the source is %s, and has the other keyspace's due entry: %t", h.Status.Phase, h.stores(due))
}

func TestDueEntriesMoveWithTheirKeyspace(t *testing.T) {
	name := nameIn(outgoing)
	for _, head := range [][]byte{{1, 0}, {1, 1, 0, 0, 0, 0, 0, 0, 0, 9}} {
		if position, moves := RowPosition(slices.Concat(dueHash[:], head, name)); !moves || position != directory.Position(name) {
			t.Errorf("the entry %x is at position %d", head, position)
		}
	}
}

func TestCleaningSparesTheClusterKeyspace(t *testing.T) {
	h, own := founded(t, 1), slices.Concat(clusterHash[:], []byte{1, rowPolicy})
	h.put(own, 1)
	h.order(func(o *directory.Orders) {
		o.Move = directory.Move{Number: 1, Target: 1, Ranges: directory.Everything(), Stage: directory.Cancelled}
	})
	h.expect(h.Status.Phase == directory.Clean && h.stores(own), "the group is %s, and has its own row: %t", h.Status.Phase, h.stores(own))
}

func TestGroupIsCleanOnlyWhenAllRowsAreGone(t *testing.T) {
	for _, stage := range []directory.Stage{directory.Cancelled, directory.Moved} {
		h := sendingRows(t, 20)
		for stage == directory.Moved && h.Status.Phase == directory.Sending {
			h.agree(ackFact(h.Progress().Pages + 1))
		}
		for range control.Window {
			h.runSlot(func() {})
		}
		last := control.PageNumber(1, h.move.acked+uint64(len(h.move.pages)))
		h.order(func(o *directory.Orders) { o.Move.Stage = stage })
		for h.Status.Phase == directory.Cleaning {
			h.runSlot(func() {})
		}
		h.expect(Page(h.e, last) == nil && h.stores(rowIn(outgoing, 19)) == (stage == directory.Cancelled), "I15: %s: the group is clean too early", stage)
	}
}

func TestRecoveredGroupTakesOnlyWhatItOwns(t *testing.T) {
	for name, x := range map[string]struct {
		phase         directory.Phase
		owns          directory.Ranges
		move          uint64
		stage         directory.Stage
		want, missing directory.Ranges
	}{
		"open":                 {directory.Open, staying, 1, directory.Copying, staying.Union(incoming), nil},
		"open, cancelled":      {directory.Open, staying, 1, directory.Cancelled, staying, nil},
		"open, another move":   {directory.Open, staying, 2, directory.Copying, staying, nil},
		"arrived":              {directory.Arrived, staying, 1, directory.Copying, staying, nil},
		"arrived, moved":       {directory.Arrived, incoming, 1, directory.Moved, incoming, nil},
		"receiving, moved":     {directory.Receiving, incoming, 1, directory.Moved, incoming, incoming},
		"sealed":               {directory.Sealed, outgoing, 1, directory.Copying, outgoing, nil},
		"sending, given away":  {directory.Sending, staying, 0, directory.Copying, staying, nil},
		"receiving, not owned": {directory.Receiving, staying, 1, directory.Copying, staying, nil},
	} {
		h, moved := inPhase(t, x.phase)
		b := NewBase(&directory.Group{Ranges: x.owns, Orders: directory.Orders{Move: directory.Move{Number: x.move, Ranges: moved, Stage: x.stage}}}, h.State, h.e)
		h.expect(slices.Equal(b.Ranges, x.want) && slices.Equal(b.Missing, x.missing), "I12: %s: ranges %v, missing %v", name, b.Ranges, b.Missing)
		h.e.All.Set(slices.Concat(clusterHash[:], []byte{1, rowPolicy}), nil)
		for key := range b.Rows {
			position, moves := RowPosition(key)
			h.expect(moves && x.want.Without(x.missing).Has(position), "I12: %s: the base has row %x", name, key)
		}
	}
}

// Under protocol 2, the target of such a move would never open.
func TestTimeFarAheadCancelsAMoveOnlyUnderProtocol2(t *testing.T) {
	for version, want := range map[int]bool{protocol.V2: true, protocol.V3: false} {
		h := foundedAt(t, 1, version)
		h.e.Time += 3_600_000
		h.startSending()
		h.expect(h.Status.Phase == directory.Aborted == want, "under protocol %d, the source is %s", version, h.Status.Phase)
	}
}

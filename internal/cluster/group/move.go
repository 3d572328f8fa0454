package group

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/keyscan"
)

// transfer is a group's progress in its current move.
type transfer struct {
	acked uint64 // pages that the target has applied
	bytes uint64 // of those pages
	seal  seal

	// The scan of the moving rows, to copy them or to delete them.
	cursor  []byte // the first key that it has not passed
	scanned bool

	// At the source.
	pages       []page // after the acknowledged ones; a window, and the rest of one chunk
	complete    bool   // the last page is cut
	dirty       int64  // bytes of rows that must be copied again
	credit      int64  // bytes that writers may still add
	throttledAt int64  // since when there has been neither credit nor an acknowledgement

	// At the target. It is not encoded, because the rows of the pages say the same.
	early [control.Window]bool // by place in the window: the page is stored, and waits for those before it
}

// backlog returns the bytes that are dirty or not acknowledged.
func (t *transfer) backlog() int64 {
	left := t.dirty
	for _, p := range t.pages {
		left += p.size
	}
	return left
}

type page struct {
	digest wire.Digest
	size   int64
}

func (t *transfer) Code(c *codec.Coder) {
	codec.Numbers(c, &t.acked, &t.bytes)
	t.seal.Code(c)
	c.Bytes(&t.cursor, maxKey)
	c.Bools(&t.scanned, &t.complete)
	codec.Numbers(c, &t.dirty, &t.credit, &t.throttledAt)
	codec.List(c, &t.pages, 1<<20, func(p *page, c *codec.Coder) {
		codec.Hash(&p.digest, c)
		codec.Numbers(c, &p.size)
	})
}

// seal is what must not go back when the target takes over [I14].
type seal struct {
	time        int64
	policy, seq uint64
	spans       spans
}

func (s *seal) Code(c *codec.Coder) {
	codec.Numbers(c, &s.time)
	codec.Numbers(c, &s.policy, &s.seq)
	s.spans.Code(c)
}

// running returns the source's running time at the seal, or a little more.
func (s *seal) running() int64 {
	running := s.time
	for _, x := range s.spans {
		running = max(running, x.At(s.time)+x.offset)
	}
	return running
}

// Progress returns the group's account of itself.
func (s *State) Progress() *control.Progress {
	p := &control.Progress{Status: s.Status, Pages: s.move.acked, Bytes: s.move.bytes}
	for _, x := range s.move.pages[:min(len(s.move.pages), control.Window)] {
		p.Digests = append(p.Digests, x.digest)
	}
	return p
}

func (s *State) setPhase(p directory.Phase) {
	s.Status.Phase = p
	s.report()
}

// timeAhead reports whether agreed time has run ahead of the clocks. Under protocol 2
// a move would then never open.
func (s *State) timeAhead(e *Env) bool {
	return !s.has(protocol.ClockRecovery) && e.Time > e.Present+2*e.Epoch.Config.Params.TimeBound
}

// followMove acts on new orders. Only the source decides whether a move is cancelled,
// and either side deletes rows only once the directory has recorded the outcome [I15].
func (s *State) followMove(e *Env) {
	m := &s.Orders.Move
	if m.Number == 0 {
		return
	}
	source := m.Source == s.Group
	if m.Number > s.Status.Move {
		s.Status.Move, s.move = m.Number, transfer{credit: s.allowance()}
		switch {
		case s.timeAhead(e), source && len(s.spans.cover(m.Ranges)) > maxMoveSpans, !source && len(s.spans)+maxMoveSpans > maxSpans:
			s.setPhase(directory.Aborted)
		case source:
			s.setPhase(directory.Sending)
		default:
			s.setPhase(directory.Receiving)
		}
	}
	switch phase := s.Status.Phase; {
	case phase == directory.Clean || phase == directory.Cleaning:
	case m.Stage == directory.Cancelling && phase == directory.Sending:
		s.setPhase(directory.Aborted)
	case m.Stage == directory.Cancelling && m.SourceLost && phase == directory.Receiving:
		s.setPhase(directory.Aborted)
	case m.Stage == directory.Cancelled || m.Stage == directory.Moved:
		if m.Stage == directory.Cancelled && phase == directory.Sealed {
			s.openRanges(e)                                // only a Refound cancels a sealed move, once the target is fenced
			if m.SourceLost && s.has(protocol.Rollbacks) { // the target may have served, and lost its writes
				s.jump(e, m.Ranges)
			}
		}
		s.move = transfer{scanned: source == (m.Stage == directory.Cancelled), bytes: s.move.bytes}
		s.setPhase(directory.Cleaning)
	}
}

// advanceMove does one slot's work on the move.
func (s *State) advanceMove(e *Env) {
	switch s.Status.Phase {
	case directory.Sending, directory.Sealed:
		s.send(e)
	case directory.Receiving:
		if s.importEarlyPage(e); s.Status.Phase == directory.Arrived {
			s.openRanges(e)
		}
	case directory.Arrived:
		s.openRanges(e)
	case directory.Cleaning:
		s.clean(e)
	}
}

// cleanBytes bounds what one slot deletes.
const cleanBytes = 2 << 20

// clean deletes some of the move's own rows, and of the ranges if they are not served here.
func (s *State) clean(e *Env) {
	s.slot.Touched = true
	var own, moved [][]byte
	budget := min(cleanBytes, 4*s.Policy.Settings.PageBytes)
	keyscan.Scan(e.Control, []byte{rowPage}, []byte{rowMoveEnd}, func(key []byte, length int) bool {
		if own, budget = append(own, bytes.Clone(key)), budget-rowSize(key, nil)-int64(length); len(own) == s.stepRows() {
			budget = 0
		}
		return budget > 0
	})
	s.scan(e, budget, false, func(key, _ []byte) { moved = append(moved, bytes.Clone(key)) })
	for _, key := range own {
		e.Control.Delete(key)
	}
	for _, key := range moved {
		e.All.Delete(key)
	}
	if budget > 0 && s.move.scanned {
		s.setPhase(directory.Clean)
	}
}

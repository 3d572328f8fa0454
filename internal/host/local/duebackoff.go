package local

import (
	"github.com/tagma-db/tagma/internal/host/exec"
)

// A machine whose Expire does not clear its deadline is due again at once, so an idle group would order
// slots without pause. Work that takes many steps looks the same from outside, and must not be slowed.
// A replica tells the two apart by the rows that are written:
//
//  1. A pass over the due keyspaces is futile if something is still due after it, and it has written
//     nothing. So is a cheap one that has only rewritten the rows of the pass before.
//  2. After futilePasses of those in a row, the replica reports a keyspace, and wants the next slot later:
//     after 1 ms, and twice as long each time, up to maxDuePause.
//
// For example, an Expire that only raises a counter gets five slots a second. All replicas see the same
// passes, so no backup blames the primary for the pause. No result depends on it.
const (
	futilePasses = 8
	// maxDuePause, in milliseconds, is also the longest delay of other keyspaces' deadlines. It is well below
	// the view timeout, for the sake of backups that have just started, or are of an earlier release.
	maxDuePause = 200
	// cheapStep is the most that a step can cost if it only moves a cursor, without being work.
	cheapStep = 256
)

// dueBackoff applies the rules above. It follows from the recent slots.
type dueBackoff struct {
	pass     exec.DueWork // so far
	previous uint64       // Written of the pass before
	futile   int          // passes in a row
	until    int64        // by the time of the index; nothing is due before
}

// executed follows a slot. It reports whether that has ended a pass which makes a keyspace count as stuck, and which.
func (b *dueBackoff) executed(w *exec.DueWork) (keyspace []byte, stuck bool) {
	p := &b.pass
	if p.First == nil {
		p.First = w.First
	}
	p.Written, p.Costliest, p.Skipped = p.Written+w.Written, max(p.Costliest, w.Costliest), p.Skipped || w.Skipped
	if w.GoesOn {
		b.until = 0
		return nil, false
	}
	return b.endPass(w.Now, w.StillDue)
}

func (b *dueBackoff) endPass(now int64, stillDue bool) (keyspace []byte, stuck bool) {
	p := b.pass
	futile := stillDue && !p.Skipped && (p.Written == 0 || p.Written == b.previous && p.Costliest <= cheapStep)
	b.pass, b.previous, b.until = exec.DueWork{}, p.Written, 0
	if !futile {
		b.futile = 0
		return nil, false
	}
	if b.futile++; b.futile >= futilePasses {
		b.until = now + min(int64(1)<<min(b.futile-futilePasses, 30), maxDuePause)
	}
	return p.First, b.futile == futilePasses
}

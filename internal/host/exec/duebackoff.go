package exec

import "github.com/tagma-db/tagma/internal/state/rowstore"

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

// dueWork is what the steps of Expire have done in one pass.
type dueWork struct {
	first    []byte // the keyspace of the first step; nil if there was none
	written  uint64 // a checksum of the keys of the written rows; 0 if there were none
	costly   bool   // a step has cost more than cheapStep
	deferred bool   // a keyspace was left to other work, such as a split or its deletion
	goesOn   bool   // the next slot continues the pass
}

// wrote squares the key's checksum, which is linear, so that neighbouring keys do not cancel out.
func (w *dueWork) wrote(key []byte) {
	sum := uint64(rowstore.Checksum(key))
	w.written += sum*sum + 1
}

func (w *dueWork) stepped(keyspace []byte, cost int) {
	if w.first == nil {
		w.first = keyspace
	}
	w.costly = w.costly || cost > cheapStep
}

// dueBackoff applies the rules above. It follows from the recent slots.
type dueBackoff struct {
	pass     dueWork // so far
	previous uint64  // written of the pass before
	futile   int     // passes in a row
	until    int64   // by the time of the index; nothing is due before
}

// endPass reports whether the pass has made a keyspace count as stuck, and which.
func (b *dueBackoff) endPass(now int64, stillDue bool) (keyspace []byte, stuck bool) {
	p := b.pass
	futile := stillDue && !p.deferred && (p.written == 0 || p.written == b.previous && !p.costly)
	b.pass, b.previous, b.until = dueWork{}, p.written, 0
	if !futile {
		b.futile = 0
		return nil, false
	}
	if b.futile++; b.futile >= futilePasses {
		b.until = now + min(int64(1)<<min(b.futile-futilePasses, 30), maxDuePause)
	}
	return p.first, b.futile == futilePasses
}

// OnStuckDeadline names the function that is told when Expire keeps leaving a keyspace due without doing any work.
func (x *Executor) OnStuckDeadline(stuck func(keyspace []byte)) { x.onStuck = stuck }

// reviewDue follows a slot, once the index is up to date.
func (x *Executor) reviewDue() {
	b := &x.state.derived.backoff
	if b.pass.goesOn {
		b.pass.goesOn, b.until = false, 0
		return
	}
	now := x.authority().indexTime()
	stillDue := b.pass.first != nil && x.nextDue() != 0 && x.nextDue() <= now
	if keyspace, stuck := b.endPass(now, stillDue); stuck && x.onStuck != nil {
		x.onStuck(keyspace)
	}
}

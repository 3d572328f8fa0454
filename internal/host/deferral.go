package host

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

const (
	readerTicks   = 6000 // for which a replica asks for checkpoints after a verified read
	maxHoldTicks  = 200  // after the last deferral, until reads stop waiting for a group that may have lost its quorum
	intervalTicks = 200  // between two checkpoints that are not deferred
)

// deferral is what one replica remembers of the checkpoints that its group has deferred. It never
// decides a boundary.
type deferral struct {
	seq        message.Seq   // the last slot that deferred one
	deferredAt message.Ticks // when that was executed
	executedAt message.Ticks // when any slot last was
	nextSkip   message.Ticks // from then on, a deferral stands for another checkpoint
	readUntil  message.Ticks // until then, verified reads count as being in use
}

// executed observes a slot, and reports whether the timer alone would have taken a checkpoint there.
func (d *deferral) executed(now message.Ticks, seq message.Seq, deferred bool) (skipped bool) {
	d.executedAt = now
	if !deferred {
		return false
	}
	d.seq, d.deferredAt = seq, now
	if now < d.nextSkip {
		return false
	}
	d.nextSkip = now + intervalTicks
	return true
}

// holdsReads reports whether verified reads wait, because a deferral has left the stable checkpoint too old.
func (d *deferral) holdsReads(now message.Ticks, stable message.Seq) bool {
	return stable < d.seq && now < d.deferredAt+maxHoldTicks
}

// WantsCheckpoints reports whether the replica should ask its group to defer no checkpoints. It is
// false in an idle group, which the request would wake.
func (p Plane) WantsCheckpoints() bool {
	h := p.h
	if p.Retired() || h.now >= h.deferral.executedAt+h.cfg.Params.Quiet || !p.exec.MayDefer() {
		return false
	}
	_, buffered := p.state.Rows.Buffered()
	needsMemory := max(buffered, int(p.exec.Work())) >= cmp.Or(p.state.journal, engine.DefaultBufferBytes)/2
	fetched := slices.ContainsFunc(p.state.checkpoints.points, func(c *checkpoint) bool { return c.by != 0 && h.now-c.asked < askedFor })
	return h.now < h.deferral.readUntil || needsMemory || fetched || h.full || h.defrag.busy()
}

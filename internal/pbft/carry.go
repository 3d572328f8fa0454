package pbft

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// unpacedArchive is how much further the archive may grow in a group whose protocol version has no backpressure.
const unpacedArchive = 8

// defaultArchiveLimit applies until LimitArchive is called.
const defaultArchiveLimit = 128 << 20

// LimitArchive sets how many bytes of executed requests the replica keeps in memory; the least
// is 16 MiB. Requests above the stable checkpoint count, but they stay even beyond the limit.
func (r *Replica) LimitArchive(bytes int) { r.archiveLimit = max(bytes, content.ArchiveSize) }

// trimArchive keeps executed slots below the stable checkpoint only while a peer lags,
// or while Carry needs them. A peer that lies about its progress can at worst make
// the archive grow to its bounds.
//
// The log can be truncated only while the archive has all slots that are not flushed. So those that
// are not even saved stay within twice the limit, and after a Carry has failed, all that it needed.
// After further failures, a small limit counts as one checkpoint interval. That suffices,
// because backpressure bounds what is executed and not saved.
func (r *Replica) trimArchive() {
	var needless message.Seq
	if r.offers.enabled && r.wal.carryFrom == 0 { // the frozen versions, which lack offers, keep all
		needless = r.catchUp.slowest(r.log.low)
	}
	limit := int64(r.archiveLimit)
	if r.wal.carryMisses {
		limit = max(limit, int64(r.p.IntervalSize))
		if !r.hasBackpressure() {
			limit = max(limit, unpacedArchive*int64(r.archiveLimit))
		}
	}
	unflushed := r.wal.carryFrom
	if unflushed == 0 && r.hasBackpressure() {
		unflushed = r.backpressure.store.Saved() + 1
	}
	r.store.Trim(r.log.low, needless, unflushed, limit)
}

// PrepareCarry reports whether Carry would succeed now. If not, the replica keeps more
// executed slots from here on, so that a later attempt does.
func (r *Replica) PrepareCarry(flushed message.Seq) bool {
	if r.exec.ordered > flushed && r.store.Executed(flushed+1) == nil || r.exec.ordered > r.log.low && r.store.Executed(r.log.low+1) == nil {
		r.wal.carryFrom, r.wal.carryMisses = flushed+1, r.wal.carryFrom != 0
		return false
	}
	return true
}

// Carry appends to out the records that must stand in a log from which all
// older ones are dropped (D4): D, the view with its view-change and NewView,
// the stable certificate, own checkpoints above it, own votes of this view,
// certificates and bodies above it, and every slot executed above flushed, the
// slot up to which the rows are durable. It reports false, and nothing may be
// dropped, if such a slot's bodies stand nowhere but in the log.
func (r *Replica) Carry(flushed message.Seq, out *Effects) bool {
	from := min(r.checkpoints.stableSeq(), flushed, r.log.low) + 1
	if !r.PrepareCarry(flushed) {
		return false
	}
	r.wal.carryFrom, r.wal.carryMisses = 0, false
	r.wal.carryMark(out)
	if r.view > 0 {
		var f *wire.Frame
		if r.views.own != nil {
			f = r.views.own.frame
		}
		r.wal.logView(out, r.view, f)
	}
	if r.views.newView != nil {
		r.wal.logNewView(out, r.views.newView, r.views.basis)
	}
	if r.checkpoints.stable != nil {
		r.wal.logStable(out, r.checkpoints.stable)
	}
	if r.divergence.proven() {
		r.wal.logDivergence(out, r.divergence.verdict)
	}
	for i := len(r.checkpoints.votes[r.self]) - 1; i >= 0; i-- {
		if m := r.checkpoints.votes[r.self][i]; message.CheckpointOf(m).Seq > r.checkpoints.stableSeq() {
			r.wal.logCheckpoint(out, m)
		}
	}
	again := map[wire.Digest]bool{}
	carry := func(d wire.Digest) {
		if b := r.store.Batch(d); b != nil && b.Whole && !again[d] && !d.IsZero() {
			again[d] = true
			b.Logged = false
			r.wal.logBatch(out, b)
		}
	}
	for seq := from; seq <= r.log.high(); seq++ {
		if s := r.log.peek(seq); s != nil && seq > r.log.low {
			if s.own != nil {
				carry(message.VoteOf(s.own).Digest)
				r.wal.logVote(out, s.own, seq)
			}
			if s.cert != nil {
				carry(s.cert.Digest)
				r.wal.logPrepared(out, s.cert)
			}
		}
		if d := r.store.Executed(seq); d != nil {
			carry(d.Digest)
			r.wal.logExecuted(out, seq, d.Digest)
		}
	}
	r.store.SetLogged(again)
	return true
}

package content

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// archive keeps what was executed last, so that a replica that lags or comes
// back catches up slot by slot: contiguous, and below the low watermark at
// most Options.Archive slots and, but for the last 2 W, ArchiveSize bytes of bodies.
type archive struct {
	slots    []Slot // ascending
	size     int
	batches  map[wire.Digest]*Batch
	requests map[wire.Digest]*message.Request
	last     map[wire.Digest]message.Seq // of a batch or request: the last slot that holds it
}

// ArchiveSize is the size in bytes above which the archive keeps only the most recent slots.
const ArchiveSize = 16 << 20

// Slot is an executed slot.
type Slot struct {
	seq    message.Seq
	Digest wire.Digest
	Batch  *Batch
}

func newArchive() archive {
	return archive{batches: map[wire.Digest]*Batch{}, requests: map[wire.Digest]*message.Request{}, last: map[wire.Digest]message.Seq{}}
}

// ClearArchive forgets all executed slots: after a state transfer the next does not follow them.
func (t *Store) ClearArchive() { t.archive = newArchive() }

// Archive appends the next executed slot.
func (t *Store) Archive(seq message.Seq, digest wire.Digest, b *Batch) {
	a, d := &t.archive, Slot{seq, digest, b}
	a.slots = append(a.slots, d)
	a.size += d.Batch.size()
	if d.Batch.Frame != nil {
		a.batches[d.Digest], a.last[d.Digest] = d.Batch, d.seq
		for _, q := range d.Batch.Bodies {
			a.requests[q.Frame().Digest()], a.last[q.Frame().Digest()] = q, d.seq
		}
	}
}

// Trim drops the oldest slots beyond the bounds, but none above low, whose bodies the log
// must carry. It drops those up to needless even within the bounds. The 2 W slots below low
// stay for a peer that is a little late, unless the archive then exceeds limit bytes. Unless
// unflushed is 0, the slots from there on stay up to twice that limit.
func (t *Store) Trim(low, needless, unflushed message.Seq, limit int64) {
	a := &t.archive
	for len(a.slots) > 0 && a.slots[0].seq <= low {
		oldest := a.slots[0].seq
		if unflushed != 0 && oldest >= unflushed && int64(a.size) <= 2*limit && message.Seq(len(a.slots)) <= t.kept {
			return
		}
		surplus := oldest <= needless || message.Seq(len(a.slots)) > t.kept || a.size > ArchiveSize
		if int64(a.size) <= limit && (oldest+2*t.p.Window > low || !surplus) {
			return
		}
		a.drop()
	}
}

// drop forgets the oldest slot, and what stands in no later one.
func (a *archive) drop() {
	old := a.slots[0]
	a.slots[0] = Slot{}
	a.slots = a.slots[1:]
	a.size -= old.Batch.size()
	gone := func(d wire.Digest) bool {
		if a.last[d] != old.seq {
			return false
		}
		delete(a.last, d)
		return true
	}
	if gone(old.Digest) {
		delete(a.batches, old.Digest)
	}
	for _, q := range old.Batch.Bodies {
		if d := q.Frame().Digest(); gone(d) {
			delete(a.requests, d)
		}
	}
}

// Executed returns an executed slot, nil if it is not kept.
func (t *Store) Executed(seq message.Seq) *Slot {
	a := &t.archive
	if len(a.slots) == 0 || seq < a.slots[0].seq || seq-a.slots[0].seq >= message.Seq(len(a.slots)) {
		return nil
	}
	return &a.slots[seq-a.slots[0].seq]
}

// Archived reports whether a request is in one of the executed slots that are kept.
func (t *Store) Archived(q *message.Request) bool {
	return t.archive.requests[q.Frame().Digest()] != nil
}

// size is the bytes of a batch and its bodies.
func (b *Batch) size() int {
	n := 64
	for _, q := range b.Bodies {
		n += len(q.Frame().Raw())
	}
	return n
}

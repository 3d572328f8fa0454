package content

import (
	"bytes"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Batch is a batch whose frame is held.
type Batch struct {
	message.Batch
	Frame  *wire.Frame        // nil for the null batch
	Bodies []*message.Request // its requests in order, once Whole
	Whole  bool               // all requests are held
	Logged bool               // a record in the live log holds it
	bad    bool               // breaks a bound: no correct replica prepares it
	early  bool               // came before a pre-prepare that names it
}

// Store is content by digest. Between two sweeps it grows by what the window, the
// pending requests and the wants allow.
type Store struct {
	p        *message.Params
	batches  map[wire.Digest]*Batch
	requests map[wire.Digest]*message.Request
	size     int // bytes of requests
	wants    map[wantKey]*want
	asked    []wantKey // keys of wants in the order they were made; may hold satisfied ones
	early    int       // batches that came before their pre-prepare, at most 2 W
	null     *Batch
	archive  archive
	kept     message.Seq // executed slots that the archive keeps at most
}

// NewStore makes an empty store that archives up to kept executed slots.
func NewStore(p *message.Params, kept message.Seq) *Store {
	return &Store{p: p, kept: kept, batches: map[wire.Digest]*Batch{}, requests: map[wire.Digest]*message.Request{},
		wants: map[wantKey]*want{}, null: &Batch{Whole: true, Logged: true}, archive: newArchive()}
}

// Usage counts what a Store holds.
type Usage struct{ Batches, Early, RequestBytes, Wants, Asked, Archived, ArchiveLimit int }

// Usage returns the present counts.
func (t *Store) Usage() Usage {
	return Usage{len(t.batches), t.early, t.size, len(t.wants), len(t.asked), len(t.archive.slots), int(max(t.kept, 2*t.p.Window))}
}

// BodyBytes returns the bytes of the held requests that batches outside the archive name,
// counted once for each mention. It visits every such batch.
func (t *Store) BodyBytes() (size int) {
	for _, d := range slices.SortedFunc(maps.Keys(t.batches), func(a, b wire.Digest) int { return bytes.Compare(a[:], b[:]) }) {
		size += t.heldBytes(t.batches[d])
	}
	return size
}

// heldBytes returns the bytes of those requests of a batch that are held.
func (t *Store) heldBytes(b *Batch) (size int) {
	for _, d := range b.Requests {
		if q := t.Request(d); q != nil {
			size += len(q.Frame().Raw())
		}
	}
	return size
}

// Find returns a batch whose frame is held, or nil.
func (t *Store) Find(d wire.Digest) *Batch {
	if b := t.batches[d]; b != nil {
		return b
	}
	return t.archive.batches[d]
}

// Request returns a request that is held, or nil.
func (t *Store) Request(d wire.Digest) *message.Request {
	if q := t.requests[d]; q != nil {
		return q
	}
	return t.archive.requests[d]
}

// AddBatch keeps a batch, which is then no longer wanted.
func (t *Store) AddBatch(f *wire.Frame, b *message.Batch) *Batch {
	d := f.Digest()
	t.DropWant(message.KindBatch, d)
	if have := t.Find(d); have != nil {
		return have
	}
	x := &Batch{Batch: *b, Frame: f}
	t.batches[d] = x
	return x
}

// Named learns that an accepted pre-prepare names a batch.
func (t *Store) Named(d wire.Digest) {
	b := t.batches[d]
	if b == nil {
		return
	}
	t.DropWant(message.KindBatch, d) // it was the proposal that was missing
	if b.early {
		b.early = false
		t.early--
	}
}

// Batch returns a whole batch that is known to be held.
func (t *Store) Batch(d wire.Digest) *Batch {
	if d.IsZero() {
		return t.null
	}
	b := t.Find(d)
	if b != nil && !b.Whole {
		t.complete(b)
	}
	return b
}

// complete fills in the requests and returns the digests that are missing.
func (t *Store) complete(b *Batch) (missing []wire.Digest) {
	for _, d := range b.Requests {
		if t.Request(d) == nil {
			missing = append(missing, d)
		}
	}
	if missing != nil {
		return missing
	}
	b.Bodies = make([]*message.Request, len(b.Requests))
	for i, d := range b.Requests {
		b.Bodies[i] = t.Request(d)
	}
	b.Whole = true
	return nil
}

// AddRequest keeps a request that is wanted and reports whether it was.
func (t *Store) AddRequest(q *message.Request) bool {
	d := q.Frame().Digest()
	if !t.Wants(message.KindRequest, d) {
		return false
	}
	t.DropWant(message.KindRequest, d)
	t.KeepRequest(q)
	return true
}

// KeepRequest keeps a request until the next Sweep.
func (t *Store) KeepRequest(q *message.Request) {
	d := q.Frame().Digest()
	if t.requests[d] == nil {
		t.size += len(q.Frame().Raw())
	}
	t.requests[d] = q
}

// Need returns a batch if it and all its requests are held. Otherwise it returns nil and
// wants what is missing from source: the batch from now on, requests from after on.
// slot is that of the proposal that names the batch, or 0 if something else does.
func (t *Store) Need(d wire.Digest, slot message.Seq, source int, now, after message.Ticks) *Batch {
	if d.IsZero() {
		return t.null
	}
	b := t.Find(d)
	if b == nil {
		t.Want(message.KindBatch, d, source, now)
		return nil
	}
	t.batches[d] = b // out of the archive: it is needed again
	if b.Whole {
		return b
	}
	missing := t.complete(b)
	if b.bad = t.heldBytes(b) > t.p.BatchSize && len(b.Requests) > 1; b.bad && !b.Whole {
		return nil // known by what is here; no more of it is fetched
	}
	for _, d := range missing {
		w := t.want(wantKey{message.KindRequest, d}, source, after)
		w.slot = max(w.slot, slot)
	}
	if !b.Whole {
		return nil
	}
	return b
}

// Bad reports whether a batch that is held is known to break a bound.
func (t *Store) Bad(d wire.Digest) bool {
	b := t.Find(d)
	return b != nil && b.bad
}

// Oversized is a batch and requests of it that are too large together.
func (t *Store) Oversized(d wire.Digest) []*wire.Frame {
	b, size := t.Find(d), 0
	frames := []*wire.Frame{b.Frame}
	for _, d := range b.Requests {
		if q := t.Request(d); q != nil && size <= t.p.BatchSize {
			size += len(q.Frame().Raw())
			frames = append(frames, q.Frame())
		}
	}
	return frames
}

// AddEarly keeps a batch that came before its pre-prepare, and reports whether there was room.
func (t *Store) AddEarly(f *wire.Frame, b *message.Batch) bool {
	if t.early >= int(2*t.p.Window) {
		return false
	}
	t.early++
	t.AddBatch(f, b).early = true
	return true
}

// Held returns those requests of a batch that are held.
func (t *Store) Held(d wire.Digest) (out []*message.Request) {
	if b := t.Find(d); b != nil {
		for _, q := range b.Requests {
			if have := t.Request(q); have != nil {
				out = append(out, have)
			}
		}
	}
	return out
}

// Restore puts a batch back with its bodies.
func (t *Store) Restore(b *Batch) {
	t.batches[b.Frame.Digest()] = b
	for _, q := range b.Bodies {
		t.KeepRequest(q)
	}
}

// SetLogged records which batches a truncated log still holds.
func (t *Store) SetLogged(logged map[wire.Digest]bool) {
	for _, held := range []map[wire.Digest]*Batch{t.batches, t.archive.batches} {
		for d, b := range held { //order-free: sets a flag on each
			b.Logged = logged[d]
		}
	}
}

// Keep retains a batch in a Sweep, with or without its requests. A reference that one
// faulty replica can make at will must not retain them [I7].
type Keep func(batch wire.Digest, requests bool)

// Sweep drops all wants and all content outside the archive, except the batches that
// references passes to keep. An incomplete batch that is too large
// keeps only enough requests to prove that.
func (t *Store) Sweep(references func(Keep)) {
	old := *t
	*t = *NewStore(t.p, t.kept)
	t.archive = old.archive
	var bare []*Batch
	references(func(d wire.Digest, requests bool) {
		b := old.batches[d]
		if b == nil || t.batches[d] != nil {
			return
		}
		if !requests {
			bare = append(bare, b)
			return
		}
		b.early = false
		t.Restore(b)
		size := 0
		for _, q := range b.Requests {
			if have := old.requests[q]; have != nil && size <= t.p.BatchSize {
				size += len(have.Frame().Raw())
				t.KeepRequest(have)
			}
		}
	})
	for _, b := range bare {
		if t.Find(b.Frame.Digest()) == nil {
			t.Restore(&Batch{Batch: b.Batch, Frame: b.Frame, Logged: b.Logged})
		}
	}
}

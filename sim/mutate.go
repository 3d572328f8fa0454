package sim

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// behaviour makes the outbox of a Byzantine node.
func (w *World) behaviour(n *node, cfg *message.Config, next host.Outbox) (host.Outbox, error) {
	a := adversary{cfg: cfg, self: n.id, signer: w.signers[n.id], next: next}
	switch n.kind {
	case kindUnscripted:
		return n.improviser.seat(cfg, next), nil
	case "mutate":
		return &mutator{adversary: a, whim: n.whim}, nil
	case "replay":
		return &replayer{adversary: a, whim: n.whim}, nil
	case "stale":
		return &stale{adversary: a, c: n.whim.c, seen: map[string][]message.ReadItem{}}, nil
	}
	boot := n.boot
	return Behaviour(n.kind, cfg, n.id, w.signers[n.id], next, func(ticks message.Ticks, do func()) {
		w.call(micros(ticks)*tick, func() {
			if n.up && n.boot == boot {
				do()
			}
		})
	})
}

// whim decides when a Byzantine node strikes: at one in rate of its messages.
// Each deed draws from a domain of its own, so that any can be left out.
type whim struct {
	w     *World
	slot  int
	c     *Chooser
	rate  int
	count int // messages, in every life
}

func newWhim(w *World, slot int) *whim {
	c := w.source.of("whim", slot)
	return &whim{w: w, slot: slot, c: c, rate: c.Scale(2, 64)}
}

// strike is what the deed at the next message draws from, nil: none.
func (m *whim) strike() *Chooser {
	m.count++
	if !m.c.Chance(1, m.rate) {
		return nil
	}
	return m.w.source.of("deed", m.slot, m.count)
}

// mutator changes some of its host's messages a little: ByzzFuzz's
// small scope. What it changes it signs again.
type mutator struct {
	adversary
	whim  *whim
	told  *wire.Frame // the frame that is being changed, the same for all
	story *wire.Frame // and what became of it
	old   ring
}

// ring is the frames sent last, at most oldFrames.
type ring struct {
	frames []*wire.Frame
	next   int
}

const oldFrames = 64

func (r *ring) add(f *wire.Frame) {
	if len(r.frames) < oldFrames {
		r.frames = append(r.frames, f)
		return
	}
	r.frames[r.next] = f
	r.next = (r.next + 1) % oldFrames
}

func (r *ring) any(c *Chooser) *wire.Frame { return r.frames[c.Choose(len(r.frames))] }

// ToReplica implements host.Outbox.
func (a *mutator) ToReplica(id int, f *wire.Frame) {
	a.old.add(f)
	c := a.whim.strike()
	if c == nil {
		a.next.ToReplica(id, f)
		return
	}
	switch c.Choose(7) {
	case 0: // dropped
	case 1:
		a.next.ToReplica(id, f)
		a.next.ToReplica(id, f)
	case 2:
		a.next.ToReplica(id, a.old.any(c))
	case 3: // the same lie to all that are told one
		if a.told != f {
			a.told, a.story = f, a.change(c, f)
		}
		a.next.ToReplica(id, a.story)
	case 4:
		a.next.ToReplica(id, a.fable(c, f))
	default:
		a.next.ToReplica(id, a.change(c, f))
	}
}

// fable is a NewView of a view far ahead, whose view-changes nobody sent.
func (a *mutator) fable(c *Chooser, f *wire.Frame) *wire.Frame {
	n := len(a.cfg.Members)
	var w wire.Writer
	v := message.View(c.Choose(40))
	for a.cfg.Primary(v) != a.self || v == 0 {
		v++
	}
	w.U64(uint64(v))
	q := a.cfg.Size().Quorum()
	w.U16(uint16(q))
	for i := range q {
		w.U16(uint16(i + n - q))
		d := f.Digest()
		d[0] = byte(i)
		w.Raw(d[:])
	}
	w.U16(0)
	h := f.Header
	h.Kind, h.Author = uint8(message.KindNewView), uint16(a.self)
	return wire.EncodeSigned(h, w.B, a.signer.Sign)
}

// ToClient implements host.Outbox.
func (a *mutator) ToClient(key auth.PublicKey, f *wire.Frame) {
	if c := a.whim.strike(); c != nil {
		f = wire.Encode(f.Header, flipped(f.Body, c.Choose(len(f.Body))))
	}
	a.next.ToClient(key, f)
}

// change makes another message of f. Where that makes no sense, or f is not
// one's own, it stays.
func (a *mutator) change(c *Chooser, f *wire.Frame) *wire.Frame {
	if int(f.Author) != a.self {
		return f
	}
	body := append([]byte(nil), f.Body...)
	switch message.Kind(f.Kind) {
	case message.KindPrePrepare, message.KindPrepare, message.KindCommit:
		switch c.Choose(3) {
		case 0:
			shift(body[voteView:], c)
		case 1:
			shift(body[voteSeq:], c)
		default:
			a.digest(c, body[voteDigest:])
		}
	case message.KindCheckpoint:
		if c.Choose(2) == 0 {
			shift(body, c)
		} else {
			a.digest(c, body[checkpointRoot:checkpointRoot+32])
		}
	case message.KindViewChange:
		if c.Choose(2) == 0 {
			shift(body, c)
		} else {
			body = forget(body, c)
		}
	case message.KindNewView:
		body = a.renew(c, body)
	case message.KindStatus:
		if len(body) > 100 && c.Choose(2) == 0 { // the null batch was executed last
			clear(body[len(body)-32:])
			break
		}
		body[c.Choose(len(body))] ^= byte(1 << c.Choose(8))
	default:
		return f
	}
	return a.signed(f, body)
}

// shift adds or takes one from the number at the start of b.
func shift(b []byte, c *Chooser) {
	v := binary.BigEndian.Uint64(b)
	if c.Choose(2) == 0 {
		v++
	} else {
		v--
	}
	binary.BigEndian.PutUint64(b, v)
}

// digest puts another digest into b: none, a wrong one, or that of a batch.
func (a *mutator) digest(c *Chooser, b []byte) {
	switch c.Choose(3) {
	case 0:
		clear(b)
	case 1:
		b[c.Choose(len(b))] ^= 0x5a
	default:
		for _, f := range a.old.frames {
			if message.Kind(f.Kind) == message.KindBatch || a.own(f, message.KindPrePrepare) {
				d := f.Digest()
				if a.own(f, message.KindPrePrepare) {
					d = vote(f).Digest
				}
				copy(b, d[:])
			}
		}
	}
}

// forget takes one prepared certificate out of a view-change.
func forget(body []byte, c *Chooser) []byte {
	r := wire.NewReader(body)
	r.U64()
	for range r.U16() {
		r.Bytes(wire.MaxFrame)
	}
	head := len(body) - r.Left()
	n := int(r.U16())
	if n == 0 {
		return body
	}
	gone := c.Choose(n)
	w := wire.Writer{B: append([]byte(nil), body[:head]...)}
	w.U16(uint16(n - 1))
	for i := range n {
		from := len(body) - r.Left()
		r.Bytes(wire.MaxFrame)
		for range r.U16() {
			r.Bytes(wire.MaxFrame)
		}
		if i != gone {
			w.Raw(body[from : len(body)-r.Left()])
		}
	}
	return w.B
}

// renew changes one proposal of a NewView, or takes the last away.
func (a *mutator) renew(c *Chooser, body []byte) []byte {
	r := wire.NewReader(body)
	r.U64()
	r.Raw(34 * int(r.U16()))
	head := len(body) - r.Left()
	n := int(r.U16())
	if n == 0 {
		return body
	}
	w := wire.Writer{B: append([]byte(nil), body[:head]...)}
	drop, other := c.Choose(3) == 0, c.Choose(n)
	if drop {
		w.U16(uint16(n - 1))
	} else {
		w.U16(uint16(n))
	}
	for i := range n {
		raw := r.Bytes(wire.MaxFrame)
		if drop && i == n-1 {
			break
		}
		if f, err := wire.Decode(raw); err == nil && i == other && !drop {
			b := append([]byte(nil), f.Body...)
			a.digest(c, b[voteDigest:])
			raw = a.signed(f, b).Raw()
		}
		w.Bytes(raw)
	}
	return w.B
}

// replayer behaves, but sends old messages again, to anyone.
type replayer struct {
	adversary
	whim *whim
	old  ring
}

// ToReplica implements host.Outbox.
func (a *replayer) ToReplica(id int, f *wire.Frame) {
	a.old.add(f)
	a.next.ToReplica(id, f)
	if c := a.whim.strike(); c != nil {
		for range 1 + c.Choose(4) {
			a.next.ToReplica(c.Choose(len(a.cfg.Members)), a.old.any(c))
		}
	}
}

// ToClient implements host.Outbox.
func (a *replayer) ToClient(key auth.PublicKey, f *wire.Frame) {
	a.next.ToClient(key, f)
	if a.whim.strike() != nil {
		a.next.ToClient(key, f)
	}
}

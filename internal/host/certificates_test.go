package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// tallied counts the signatures that are checked.
type tallied struct {
	auth.Ed25519
	n int
}

func (v *tallied) Verify(key auth.PublicKey, statement, signature []byte) bool {
	v.n++
	return v.Ed25519.Verify(key, statement, signature)
}

// hoarder is a replica that has kept all that was ever ordered.
type hoarder struct {
	*member
	sets [12][]byte // stable certificate and L prepared ones of slots long gone, as a view-change has them
	bad  [12][]byte // the last signature is another's
}

func newHoarder(t *testing.T) *hoarder {
	h := &hoarder{member: newMember(t)}
	log := int(h.cfg.Params.Log)
	for i := range h.sets {
		var w wire.Writer
		var k wire.Writer
		k.U64(uint64((i + 1) * log))
		k.Raw(make([]byte, 8+32+32))
		w.U16(3)
		for id := range 3 {
			w.Bytes(h.signed(message.KindCheckpoint, id, k.B).Raw())
		}
		w.U16(uint16(log))
		for seq := range log {
			var v wire.Writer
			v.U64(0)
			v.U64(uint64((i+1)*log + seq + 1))
			v.Raw(make([]byte, 31))
			v.U8(1)
			w.Bytes(h.signed(message.KindPrePrepare, 0, v.B).Raw())
			w.U16(2)
			w.Bytes(h.signed(message.KindPrepare, 1, v.B).Raw())
			if seq == log-1 {
				b := wire.Writer{B: append([]byte(nil), w.B...)}
				b.Bytes(wire.EncodeSigned(h.header(message.KindPrepare, 2), v.B, h.signers[3].Sign).Raw())
				h.bad[i] = b.B
			}
			w.Bytes(h.signed(message.KindPrepare, 2, v.B).Raw())
		}
		h.sets[i] = w.B
	}
	return h
}

func (h *hoarder) change(author int, view uint64, certificates []byte) *wire.Frame {
	var w wire.Writer
	w.U64(view)
	w.Raw(certificates)
	return h.signed(message.KindViewChange, author, w.B)
}

// started ends the member's start: all have told it where they are.
func (m *member) started() {
	for id := range m.cfg.Members {
		if id != 1 {
			var w wire.Writer
			w.U64(0)
			w.Bool(true)
			w.Raw(make([]byte, 8+8+32))
			w.U64(7)
			w.Raw(make([]byte, 1+8+2))
			m.give(id, wire.Encode(m.header(message.KindStatus, id), w.B))
		}
	}
}

// A view-change may carry L prepared certificates, of three signatures each. Replica 3 sends
// others those of slots that are long gone, again and again. Little of a second may go there [I9].
func TestOldCertificatesAreRated(t *testing.T) {
	testenv.FullTier(t)
	none := make([]byte, 4)
	for name, attack := range map[string]func(h *hoarder, i int){
		"in its own view-changes, the last one false": func(h *hoarder, i int) {
			h.give(3, h.change(3, uint64(1000+i), h.bad[i%12]))
		},
		"in the victim's own view-changes": func(h *hoarder, i int) {
			if i == 0 {
				h.give(0, h.change(0, 500, none))
				h.give(2, h.change(2, 500, none)) // it joins them
			}
			h.give(3, h.change(1, uint64(1+i), h.sets[i%12]))
		},
		"in view-changes that its new-views name": func(h *hoarder, i int) {
			view := uint64(4003 - 4*i)
			var w wire.Writer
			var list []*wire.Frame
			w.U64(view)
			w.U16(3)
			for j, id := range []uint16{0, 1, 3} {
				f := h.change(3, view, h.bad[(3*i+j)%12])
				d := f.Digest()
				w.U16(id)
				w.Raw(d[:])
				list = append(list, f)
			}
			w.U16(0)
			h.give(3, h.signed(message.KindNewView, 3, w.B))
			for _, f := range list {
				h.give(3, f)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			h, v := newHoarder(t), &tallied{}
			h.host.opener = message.NewOpener(h.cfg, v)
			h.started()
			for i := range 200 { // two seconds
				h.host.Begin(message.Ticks(i+2), 1000)
				attack(h, i)
				h.host.End()
			}
			if h.host.Halted() != message.ReasonNone {
				t.Fatal(h.host.Halted())
			}
			if v.n > 12_000 { // a third of the time
				t.Errorf("%d signatures were checked in two seconds, which takes %.1f seconds", v.n, float64(v.n)*55e-6)
			}
		})
	}
}

// A view-change with L certificates takes milliseconds to decode, twice if it ends too soon and
// its author is to be accused. Replica 3 sends as many as its link takes, and a short status after
// each, so that the link is not taken for a wasteful one. Few of them are looked at [I9].
func TestLongJunkIsRated(t *testing.T) {
	testenv.FullTier(t)
	h := newHoarder(t)
	junk := h.change(3, 5000, h.sets[0][:len(h.sets[0])-1]).Raw()
	var w wire.Writer
	w.Raw(make([]byte, 8+1+8+8+32+8+1+8+2))
	status := wire.Encode(h.header(message.KindStatus, 3), w.B)
	for i := range 100 { // a second
		h.host.Begin(message.Ticks(i+2), 1000)
		for range 4 { // 110 MB
			f, err := wire.Decode(junk)
			if err != nil {
				t.Fatal(err)
			}
			h.host.Receive(Source{Replica: 3}, f)
			h.host.Receive(Source{Replica: 3}, status) // or the link would count as wasteful
		}
		h.host.End()
	}
	looked := 0
	for _, e := range h.events {
		if e.Reason == message.ReasonSignature && e.Of == message.KindViewChange {
			looked++
		}
	}
	if looked > 60 {
		t.Errorf("%d of 400 long frames were looked at in a second", looked)
	}
}

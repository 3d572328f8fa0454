package message

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Have tells the other replicas that its author holds large requests. It exists from
// protocol version 3 on.
type Have struct {
	Ask      bool      // who holds one of them is to say so, even if it has before
	Overdue  bool      // the primary is to order them without waiting for more holders
	Requests []Holding // 1 to MaxFetch
}

// Holding names a request.
type Holding struct {
	Digest wire.Digest
	Size   int            // of its frame
	Client auth.PublicKey // that signed it
}

func (h *Have) encode() []byte {
	var w wire.Writer
	w.Bool(h.Ask)
	w.Bool(h.Overdue)
	w.U16(uint16(len(h.Requests)))
	for _, x := range h.Requests {
		w.Raw(x.Digest[:])
		w.U32(uint32(x.Size))
		w.Raw(x.Client[:])
	}
	return w.B
}

func decodeHave(r *wire.Reader) *Have {
	h := &Have{Ask: r.Bool(), Overdue: r.Bool()}
	for range r.Count(MaxFetch, 32+4+32) {
		digest, size := r.Digest(), r.U32()
		if size == 0 || size > wire.MaxFrame {
			r.Fail()
		}
		x := Holding{Digest: digest, Size: int(size)}
		copy(x.Client[:], r.Raw(len(x.Client)))
		h.Requests = append(h.Requests, x)
	}
	if len(h.Requests) == 0 {
		r.Fail()
	}
	return h
}

package message

import (
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// ViewChange asks for a view and carries what its author has prepared.
type ViewChange struct {
	View     View
	Stable   *Stable    // nil: the genesis state
	Prepared []Prepared // ascending by Seq, above Stable, the highest view held of each slot
}

func (c *ViewChange) encode() []byte {
	var w wire.Writer
	w.U64(uint64(c.View))
	EncodeStable(&w, c.Stable)
	w.U16(uint16(len(c.Prepared)))
	for i := range c.Prepared {
		EncodePrepared(&w, &c.Prepared[i])
	}
	return w.B
}

// NewView starts a view: which q view-changes it rests on, and the slots
// that follow from them, proposed anew.
type NewView struct {
	View      View
	Changes   []ChangeRef // exactly q, ascending by Author
	Proposals []*Message  // pre-prepares of this view, ascending and contiguous
}

// ChangeRef names one view-change.
type ChangeRef struct {
	Author int
	Digest wire.Digest
}

// EncodeNewView returns the body of a new-view.
func EncodeNewView(view View, changes []ChangeRef, proposals []*wire.Frame) []byte {
	var w wire.Writer
	w.U64(uint64(view))
	w.U16(uint16(len(changes)))
	for _, c := range changes {
		w.U16(uint16(c.Author))
		w.Raw(c.Digest[:])
	}
	EncodeFrames(&w, proposals)
	return w.B
}

// EncodeStable appends a stable certificate; that of an epoch's base is empty.
func EncodeStable(w *wire.Writer, s *Stable) {
	if s == nil || IsBare(s) {
		w.U16(0)
		return
	}
	EncodeFrames(w, s.frames)
}

// decodeFrame decodes one contained frame, which must be of the given kind.
func decodeFrame(cfg *Config, r *wire.Reader, kind Kind) *Message {
	raw := r.Bytes(wire.MaxFrame)
	if r.Err() != nil {
		return nil
	}
	f, err := wire.Decode(raw)
	if err != nil || Kind(f.Kind) != kind {
		r.Fail()
		return nil
	}
	m, err := Decode(cfg, f)
	if err != nil {
		r.Fail()
		return nil
	}
	return m
}

// minFrame is the least size of a contained, signed vote with its length.
const minFrame = 4 + wire.SignedOverhead

// DecodeStable decodes a stable certificate; an empty one is the epoch's base.
func DecodeStable(cfg *Config, r *wire.Reader) *Stable {
	n := r.Count(quorum.MaxN, minFrame)
	if n == 0 {
		return Base(cfg)
	}
	if n != cfg.Size().Quorum() {
		r.Fail()
		return nil
	}
	s := &Stable{frames: make([]*wire.Frame, 0, n)}
	last := -1
	for range n {
		m := decodeFrame(cfg, r, KindCheckpoint)
		if m == nil {
			return nil
		}
		k := m.body.(*Checkpoint)
		if m.Author() <= last || len(s.frames) > 0 && *k != s.Checkpoint {
			r.Fail()
			return nil
		}
		last, s.Checkpoint = m.Author(), *k
		s.frames = append(s.frames, m.Frame)
	}
	return s
}

// DecodePrepared decodes a prepared certificate.
func DecodePrepared(cfg *Config, r *wire.Reader) (p Prepared) {
	m := decodeFrame(cfg, r, KindPrePrepare)
	if m == nil {
		return p
	}
	p.Vote, p.proposal = *m.body.(*Vote), m.Frame
	n := r.Count(quorum.MaxN, minFrame)
	if n != cfg.Size().Quorum()-1 {
		r.Fail()
		return p
	}
	p.prepares = make([]*wire.Frame, 0, n)
	last := -1
	for range n {
		m := decodeFrame(cfg, r, KindPrepare)
		if m == nil {
			return p
		}
		if m.Author() <= last || *m.body.(*Vote) != p.Vote {
			r.Fail()
			return p
		}
		last = m.Author()
		p.prepares = append(p.prepares, m.Frame)
	}
	return p
}

func decodeViewChange(cfg *Config, r *wire.Reader) *ViewChange {
	c := &ViewChange{View: View(r.U64())}
	c.Stable = DecodeStable(cfg, r)
	n := r.Count(int(cfg.Params.Log), minFrame)
	low, last := SeqOf(c.Stable), SeqOf(c.Stable)
	for range n {
		p := DecodePrepared(cfg, r)
		if r.Err() != nil {
			return c
		}
		if p.Seq <= last || p.Seq > low+cfg.Params.Log || p.View >= c.View {
			r.Fail()
			return c
		}
		last = p.Seq
		c.Prepared = append(c.Prepared, p)
	}
	if c.View == 0 || c.View > MaxView {
		r.Fail()
	}
	return c
}

func decodeNewView(cfg *Config, r *wire.Reader) *NewView {
	v := &NewView{View: View(r.U64())}
	n := r.Count(quorum.MaxN, 34)
	if n != cfg.Size().Quorum() || v.View == 0 || v.View > MaxView {
		r.Fail()
		return v
	}
	last := -1
	for range n {
		ref := ChangeRef{Author: int(r.U16()), Digest: r.Digest()}
		if ref.Author <= last || ref.Author >= len(cfg.Members) {
			r.Fail()
			return v
		}
		last = ref.Author
		v.Changes = append(v.Changes, ref)
	}
	n = r.Count(int(cfg.Params.Log), minFrame)
	for i := range n {
		m := decodeFrame(cfg, r, KindPrePrepare)
		if m == nil {
			return v
		}
		p := m.body.(*Vote)
		if p.View != v.View || i > 0 && p.Seq != v.Proposals[i-1].body.(*Vote).Seq+1 {
			r.Fail()
			return v
		}
		v.Proposals = append(v.Proposals, m)
	}
	return v
}

// Status says where a replica stands, and answers or asks one that does not.
type Status struct {
	View     View
	Active   bool // the view's NewView is accepted
	Stable   Seq
	Executed Seq
	History  wire.Digest   // chain of batch digests at Executed
	Counter  uint64        // of the question; an answer repeats it
	Ask      bool          // an answer is wanted
	Full     bool          // the disk is
	Base     Seq           // Claims[i] was executed at Base+1+i
	Claims   []wire.Digest // at most MaxClaims
}

func (s *Status) encode() []byte {
	var w wire.Writer
	w.U64(uint64(s.View))
	w.Bool(s.Active)
	w.U64(uint64(s.Stable))
	w.U64(uint64(s.Executed))
	w.Raw(s.History[:])
	w.U64(s.Counter)
	var flags uint8
	if s.Ask {
		flags |= 1
	}
	if s.Full {
		flags |= 2
	}
	w.U8(flags)
	w.U64(uint64(s.Base))
	w.U16(uint16(len(s.Claims)))
	for _, d := range s.Claims {
		w.Raw(d[:])
	}
	return w.B
}

func decodeStatus(r *wire.Reader) *Status {
	s := &Status{View: View(r.U64()), Active: r.Bool(), Stable: Seq(r.U64()), Executed: Seq(r.U64()),
		History: r.Digest(), Counter: r.U64()}
	flags := r.U8()
	s.Ask, s.Full, s.Base = flags&1 != 0, flags&2 != 0, Seq(r.U64())
	s.Claims = decodeDigests(r, MaxClaims)
	if flags > 3 || s.View > MaxView || max(s.Stable, s.Executed, s.Base) > MaxSeq || len(s.Claims) > 0 && s.Base+Seq(len(s.Claims)) > s.Executed {
		r.Fail()
	}
	return s
}

// Fetch asks for frames by their digests: batches, requests, view-changes.
// Each is answered by the frame itself, which its digest authenticates.
type Fetch struct{ Digests []wire.Digest }

func (f *Fetch) encode() []byte {
	var w wire.Writer
	w.U16(uint16(len(f.Digests)))
	for _, d := range f.Digests {
		w.Raw(d[:])
	}
	return w.B
}

// Probe asks a replica for a Report, and for items of evidence that it holds.
type Probe struct {
	Nonce  uint64
	Wanted []wire.Digest // at most MaxWanted
}

// Report is what one replica says of itself and of the others.
type Report struct {
	Nonce    uint64
	View     View
	Active   bool
	Stable   Seq
	Executed Seq
	State    string        // "", or why it does not take part, at most 255 bytes
	Held     []EvidenceRef // all the evidence that it has, at most maxHeld
	Shown    []*Evidence   // of what was wanted as much as fits, at most MaxWanted and maxShown bytes
}

// Frame encodes the probe.
func (p *Probe) Frame(c *Config) *wire.Frame {
	var w wire.Writer
	w.U64(p.Nonce)
	w.U16(uint16(len(p.Wanted)))
	for _, d := range p.Wanted {
		w.Raw(d[:])
	}
	return wire.Encode(Header(c, KindProbe, wire.NoAuthor), w.B)
}

// Frame encodes the report as replica author.
func (p *Report) Frame(c *Config, author int) *wire.Frame {
	var w wire.Writer
	w.U64(p.Nonce)
	w.U64(uint64(p.View))
	w.Bool(p.Active)
	w.U64(uint64(p.Stable))
	w.U64(uint64(p.Executed))
	w.Bytes([]byte(p.State))
	w.U16(uint16(len(p.Held)))
	for _, ref := range p.Held {
		w.Raw(ref.ID[:])
		w.U8(uint8(ref.Charge))
		w.U16(uint16(ref.Culprit))
	}
	w.U16(uint16(len(p.Shown)))
	for _, e := range p.Shown {
		w.Bytes(e.Encode())
	}
	return wire.Encode(Header(c, KindReport, author), w.B)
}

func decodeReport(c *Config, r *wire.Reader) *Report {
	p := &Report{Nonce: r.U64(), View: View(r.U64()), Active: r.Bool(), Stable: Seq(r.U64()), Executed: Seq(r.U64())}
	p.State = string(r.Bytes(255))
	n := r.Count(maxHeld, 35)
	if n > 0 {
		p.Held = make([]EvidenceRef, 0, n)
	}
	for range n {
		ref := EvidenceRef{r.Digest(), Charge(r.U8()), int(r.U16())}
		if ref.Charge == 0 || ref.Charge >= chargeEnd || ref.Culprit >= len(c.Members) {
			r.Fail()
		}
		p.Held = append(p.Held, ref)
	}
	for range r.Count(MaxWanted, 4) {
		e, err := DecodeEvidence(r.Bytes(MaxEvidence))
		if err != nil {
			r.Fail()
			return p
		}
		p.Shown = append(p.Shown, e)
	}
	return p
}

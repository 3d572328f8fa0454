package message

import (
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// An epoch of a group ends with the slot whose execution decided on the next
// configuration (docs/internals/protocol/membership.md). What the configuration says is
// not this package's business: here it is bytes, and the members' keys.

// MaxConfiguration bounds an encoded configuration, in bytes.
const MaxConfiguration = 64 << 10

// ErrClosing says that a closing does not end the epoch that it should.
var ErrClosing = errors.New("no quorum of the epoch's members signed this end of it")

// Closing is what ended an epoch: the next configuration, and the stable
// certificate of the epoch's last slot, whose mark is the configuration's
// SHA-256. It convinces whoever knows the members of the epoch that ended.
type Closing struct {
	Next        []byte // at most MaxConfiguration bytes
	certificate []byte // encoded stable certificate
}

// NewClosing joins a configuration and the certificate that bears its mark.
func NewClosing(next []byte, s *Stable) *Closing {
	var w wire.Writer
	EncodeStable(&w, s)
	return &Closing{next, w.B}
}

// Encode is the closing for the log and for messages.
func (x *Closing) Encode(w *wire.Writer) {
	w.Bytes(x.Next)
	w.Bytes(x.certificate)
}

// DecodeClosing reads what Encode wrote. The result is not verified.
func DecodeClosing(r *wire.Reader) *Closing {
	return &Closing{Next: r.Bytes(MaxConfiguration), certificate: r.Bytes(wire.MaxFrame)}
}

// ErrUncertified says that a state is not what a quorum signed.
var ErrUncertified = errors.New("no quorum of the members signed this state")

// Encode is the certificate for a file, which Certified reads.
func (s *Stable) Encode() []byte {
	var w wire.Writer
	EncodeStable(&w, s)
	return w.B
}

// Certified reads a stable certificate of the epoch, and verifies it. A nil verifier
// trusts the signatures.
func (c *Config) Certified(raw []byte, v auth.Verifier) (*Stable, error) {
	r := wire.NewReader(raw)
	s := DecodeStable(c, &r)
	if r.Done() != nil || s == nil || len(s.frames) == 0 {
		return nil, ErrUncertified
	}
	if v != nil {
		o := NewOpener(c, v)
		if !o.checkAll(s.frames) {
			return nil, ErrUncertified
		}
	}
	return s, nil
}

// Close verifies that x ended the epoch of c, and returns the configuration of
// the next one, which has the given members: those that x.Next names. A nil
// verifier trusts the signatures: they were checked before x was stored.
func (c *Config) Close(x *Closing, members []auth.PublicKey, v auth.Verifier) (*Config, error) {
	s, err := c.Certified(x.certificate, v)
	if err != nil || s.Mark != sha256.Sum256(x.Next) {
		return nil, ErrClosing
	}
	next := *c
	next.Epoch, next.Members, next.Base = c.Epoch+1, members, s.Checkpoint
	next.Base.Mark, next.Before = wire.Digest{}, c
	next.Offset = c.NextOffset(members)
	return &next, nil
}

// NextOffset returns the Offset of the next epoch, which has the given members.
func (c *Config) NextOffset(members []auth.PublicKey) uint64 {
	for i := range members { // a newcomer has no state yet and would be a poor first primary
		if id := (int(c.Offset%uint64(len(c.Members))) + i) % len(members); id < len(c.Members) && members[id] == c.Members[id] {
			return uint64(id)
		}
	}
	return c.Offset
}

// EncodeEpoch writes what Close found out, for this replica's own log.
func (c *Config) EncodeEpoch(w *wire.Writer) {
	w.U64(c.Epoch)
	w.U64(c.Offset)
	w.Raw(c.Base.encode())
}

// DecodeEpoch reads what EncodeEpoch wrote, and returns c in that epoch, whose
// members are not set yet.
func (c *Config) DecodeEpoch(r *wire.Reader) *Config {
	next := *c
	next.Epoch, next.Offset, next.Base = r.U64(), r.U64(), *decodeCheckpoint(r)
	return &next
}

// At is the configuration of an epoch, or of the newest before it that is known; nil if
// none is.
func (c *Config) At(epoch uint64) *Config {
	for c != nil && c.Epoch > epoch {
		c = c.Before
	}
	return c
}

// Stays reports whether a replica of an earlier epoch is still the same member.
func (c *Config) Stays(old *Config, id int) bool {
	return old != nil && id >= 0 && id < len(c.Members) && id < len(old.Members) && c.Members[id] == old.Members[id]
}

// Since is the agreed time since which replica id has its key, 0 if it always had.
func (c *Config) Since(id int) int64 {
	if id >= 0 && id < len(c.Members) {
		for key := c.Members[id]; c.Before != nil && slices.Contains(c.Before.Members, key); { // it may have had another seat
			c = c.Before
		}
	}
	return c.Base.Time
}

// Base is the stable checkpoint with which an epoch begins, nil for the genesis
// state. It needs no certificate: whoever is in the epoch has verified the
// closing of the one before.
func Base(c *Config) *Stable {
	if c.Base.Seq == 0 {
		return nil
	}
	return &Stable{Checkpoint: c.Base}
}

// IsBare reports whether a stable checkpoint is the epoch's base, which no
// quorum of the epoch's own members has signed yet.
func IsBare(s *Stable) bool { return s != nil && len(s.frames) == 0 }

// IsNewer reports whether s says more than old does.
func IsNewer(s *Stable, old *Stable) bool {
	return SeqOf(s) > SeqOf(old) || SeqOf(s) == SeqOf(old) && IsBare(old) && !IsBare(s)
}

// MaxClosings bounds the closings of one Epochs message.
const MaxClosings = 1024

// Epochs tells whoever speaks of an older epoch what ended it, and what ended
// those after it. Only the certificates in it convince.
type Epochs struct {
	First    uint64     // the epoch that Closings[0] ended; without any, that in which the sender is
	Closings []*Closing // at most MaxClosings, of one epoch after the other
}

// Frame encodes the message; no author stands for it.
func (e *Epochs) Frame(c *Config) *wire.Frame {
	var w wire.Writer
	w.U64(e.First)
	w.U16(uint16(len(e.Closings)))
	for _, x := range e.Closings {
		x.Encode(&w)
	}
	return wire.Encode(Header(c, KindEpochs, wire.NoAuthor), w.B)
}

func decodeEpochs(r *wire.Reader) *Epochs {
	e := &Epochs{First: r.U64()}
	n := r.Count(MaxClosings, 8)
	if e.First > MaxSeq {
		r.Fail()
	}
	for range n {
		e.Closings = append(e.Closings, DecodeClosing(r))
	}
	return e
}

// Epochs returns the message's body if it tells of closings.
func (m *Message) Epochs() (*Epochs, bool) {
	e, ok := m.body.(*Epochs)
	return e, ok
}

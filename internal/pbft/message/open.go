package message

import (
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// Errors of Decode and Open. Each names why a frame is junk here.
var (
	ErrKind      = errors.New("unknown kind of message")
	ErrScope     = errors.New("frame of another cluster, group or epoch")
	ErrAuthor    = errors.New("frame's author may not send this message")
	ErrUnsigned  = errors.New("frame has no signature, or one that it must not have")
	ErrSignature = errors.New("signature does not verify")
)

// IsSigned lists the kinds that carry their author's signature.
func IsSigned(k Kind) bool {
	switch k {
	case KindRequest, KindPrePrepare, KindPrepare, KindCheckpoint, KindViewChange, KindNewView:
		return true
	}
	return false
}

// IsAuthorless lists the kinds that no replica signs or sends in its own name.
func IsAuthorless(k Kind) bool {
	return k == KindRequest || k == KindBatch || k == KindProbe || k == KindRead || k == KindEpochs || k == KindWatch
}

// Decode parses a frame's body: everything that can be checked without a
// signature. Work and memory are bounded by the frame's size.
func Decode(c *Config, f *wire.Frame) (*Message, error) {
	kind := Kind(f.Kind)
	if kind == 0 || kind >= kindEnd {
		return nil, ErrKind
	}
	if f.Header != Header(c, kind, int(f.Author)) {
		return nil, ErrScope
	}
	if IsAuthorless(kind) != (f.Author == wire.NoAuthor) || !IsAuthorless(kind) && int(f.Author) >= len(c.Members) {
		return nil, ErrAuthor
	}
	if IsSigned(kind) != (f.Signature != nil) {
		return nil, ErrUnsigned
	}
	m := &Message{Frame: f}
	r := wire.NewReader(f.Body)
	m.body = decodeBody(c, &r, f)
	if err := r.Done(); err != nil {
		return nil, err
	}
	return m, checkRole(c, m)
}

func decodeBody(c *Config, r *wire.Reader, f *wire.Frame) any {
	switch Kind(f.Kind) {
	case KindRequest:
		return decodeRequest(r, f)
	case KindBatch:
		return decodeBatch(c, r)
	case KindPrePrepare, KindPrepare, KindCommit:
		return decodeVote(r)
	case KindReply:
		return decodeReply(r)
	case KindCheckpoint:
		return decodeCheckpoint(r)
	case KindViewChange:
		return decodeViewChange(c, r)
	case KindNewView:
		return decodeNewView(c, r)
	case KindStatus:
		return decodeStatus(r)
	case KindFetch:
		return &Fetch{Digests: decodeDigests(r, MaxFetch)}
	case KindProbe:
		return &Probe{Nonce: r.U64(), Wanted: decodeDigests(r, MaxWanted)}
	case KindStateFetch:
		return decodeStateFetch(r)
	case KindStateBlob:
		return decodeStateBlob(r)
	case KindReport:
		return decodeReport(c, r)
	case KindRead:
		return decodeRead(r)
	case KindEpochs:
		return decodeEpochs(r)
	case KindWatch:
		return decodeWatch(r)
	case KindHave:
		return decodeHave(r)
	case KindNews:
		return &News{Nonce: r.U64(), Version: r.U64()}
	default:
		return decodeReadAnswer(r)
	}
}

// checkRole refuses votes by a replica whose role in the view has no such vote.
func checkRole(c *Config, m *Message) error {
	switch b := m.body.(type) {
	case *Vote:
		primary := c.Primary(b.View) == m.Author()
		if m.Kind() == KindPrePrepare && !primary || m.Kind() == KindPrepare && primary {
			return ErrAuthor
		}
	case *NewView:
		if c.Primary(b.View) != m.Author() {
			return ErrAuthor
		}
	}
	return nil
}

// Verified is a message whose every signature has been checked. Open makes one.
// The field is exported, so the compiler does not enforce this: whoever builds a
// Verified in another way vouches for the signatures.
type Verified struct{ *Message }

// Opener checks signatures, each frame once: what verified is remembered by
// the digest of the whole frame, failures never are. It is not safe for
// concurrent use.
type Opener struct {
	cfg      *Config
	verifier auth.Verifier
	young    map[wire.Digest]struct{} // at most openerSize
	old      map[wire.Digest]struct{} // at most openerSize
	checked  int                      // signatures
}

// Checked is how many signatures were checked so far: those remembered cost nothing.
func (o *Opener) Checked() int { return o.checked }

const openerSize = 8192

// NewOpener makes an Opener for one group and epoch.
func NewOpener(c *Config, v auth.Verifier) *Opener {
	return &Opener{cfg: c, verifier: v, young: map[wire.Digest]struct{}{}}
}

// Open checks every signature in m. The error is ErrSignature.
func (o *Opener) Open(m *Message) (Verified, error) {
	if err := o.open(m); err != nil {
		return Verified{}, err
	}
	return Verified{m}, nil
}

func (o *Opener) open(m *Message) error {
	if IsSigned(m.Kind()) {
		var key auth.PublicKey
		if q, ok := m.body.(*Request); ok {
			key = q.Client
			if d := q.delegation; d != nil {
				o.checked++
				if !d.SignedBy(o.verifier, m.Frame.Cluster, q.Client) {
					return ErrSignature
				}
				key = d.Key
			}
		} else {
			key = o.cfg.Members[m.Author()]
		}
		if !o.check(key, m.Frame) {
			return ErrSignature
		}
	}
	switch b := m.body.(type) {
	case *ViewChange:
		return o.openViewChange(b)
	case *NewView:
		for _, p := range b.Proposals {
			if !o.check(o.cfg.Members[p.Author()], p.Frame) {
				return ErrSignature
			}
		}
	}
	return nil
}

func (o *Opener) openViewChange(c *ViewChange) error {
	ok := c.Stable == nil || o.checkAll(c.Stable.frames)
	for i := range c.Prepared {
		ok = ok && CheckPrepared(o, &c.Prepared[i])
	}
	if !ok {
		return ErrSignature
	}
	return nil
}

// CheckPrepared reports whether every signature in a prepared certificate verifies.
func CheckPrepared(o *Opener, p *Prepared) bool {
	return o.check(o.cfg.Members[p.proposal.Author], p.proposal) && o.checkAll(p.prepares)
}

func (o *Opener) checkAll(frames []*wire.Frame) bool {
	for _, f := range frames {
		if !o.check(o.cfg.Members[f.Author], f) {
			return false
		}
	}
	return true
}

func (o *Opener) check(key auth.PublicKey, f *wire.Frame) bool {
	d := f.Digest()
	if _, ok := o.young[d]; ok {
		return true
	}
	if _, ok := o.old[d]; !ok {
		o.checked++
		if !o.verify(key, f) {
			return false
		}
	}
	if len(o.young) >= openerSize {
		o.old, o.young = o.young, map[wire.Digest]struct{}{}
	}
	o.young[d] = struct{}{}
	return true
}

// frameVerifier is an auth.Verifier that may already know the verdict on a frame, by its digest.
type frameVerifier interface {
	// VerifyFrame returns what Verify returns for the frame's statement and signature.
	VerifyFrame(auth.PublicKey, *wire.Frame) bool
}

func (o *Opener) verify(key auth.PublicKey, f *wire.Frame) bool {
	if v, ok := o.verifier.(frameVerifier); ok {
		return v.VerifyFrame(key, f)
	}
	return o.verifier.Verify(key, f.Statement(), f.Signature)
}

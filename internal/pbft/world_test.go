package pbft

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// world is a group of n with known keys.
type world struct {
	cfg     *message.Config
	signers []auth.Signer
	client  auth.Signer
}

func newWorld(n int) *world {
	w := &world{cfg: &message.Config{Cluster: wire.Digest{7}, Group: 1, Epoch: 1, Params: message.Defaults()}}
	for i := range n + 1 {
		s := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(i + 1)}, 32)))
		if i == n {
			w.client = s
			break
		}
		w.signers = append(w.signers, s)
		w.cfg.Members = append(w.cfg.Members, s.Public())
	}
	return w
}

func (w *world) signed(kind message.Kind, author int, body []byte) *wire.Frame {
	return wire.EncodeSigned(message.Header(w.cfg, kind, author), body, w.signers[author].Sign)
}

func (w *world) plain(kind message.Kind, author int, body []byte) *wire.Frame {
	return wire.Encode(message.Header(w.cfg, kind, author), body)
}

func (w *world) stable(seq message.Seq) *message.Stable {
	return w.certify(message.Checkpoint{Seq: seq, Time: 9, Root: wire.Digest{8}})
}

func (w *world) certify(k message.Checkpoint) *message.Stable {
	var frames []*wire.Frame
	for i := range w.cfg.Size().Quorum() {
		frames = append(frames, w.signed(message.KindCheckpoint, i, message.Encode(k)))
	}
	return message.NewStable(k, frames)
}

func (w *world) prepared(v message.Vote) message.Prepared {
	var prepares []*wire.Frame
	for i := 0; len(prepares) < w.cfg.Size().Quorum()-1; i++ {
		if i != w.cfg.Primary(v.View) {
			prepares = append(prepares, w.signed(message.KindPrepare, i, message.Encode(v)))
		}
	}
	return *message.NewPrepared(v, w.signed(message.KindPrePrepare, w.cfg.Primary(v.View), message.Encode(v)), prepares)
}

func (w *world) replica(id int, p *message.Params) *Replica {
	if p != nil {
		w.cfg.Params = *p
	}
	r := newReplica(Options{Config: w.cfg, Self: id, Signer: w.signers[id], Judge: anyone{}, Counter: 1})
	r.catchUp.joining = false
	return r
}

func (w *world) msg(t *testing.T, f *wire.Frame) message.Verified {
	t.Helper()
	m, err := message.Decode(w.cfg, f)
	if err != nil {
		t.Fatal(err)
	}
	return message.Verified{Message: m}
}

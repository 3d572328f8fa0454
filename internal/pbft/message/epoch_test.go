package message

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
)

// ending is what ends the world's epoch with a given configuration.
func (w *world) ending(next []byte) *Closing {
	s := &Stable{Checkpoint: Checkpoint{Seq: 9, Time: 9, Root: wire.Digest{8}, Mark: sha256.Sum256(next)}}
	for i := range w.cfg.Size().Quorum() {
		s.frames = append(s.frames, w.signed(KindCheckpoint, i, s.encode()))
	}
	return NewClosing(next, s)
}

// Only a quorum of an epoch's own members ends it, and only with what they
// signed [I11].
func TestClosing(t *testing.T) {
	w, next := newWorld(4), []byte("next")
	members := append([]auth.PublicKey(nil), w.cfg.Members...)
	members[w.cfg.Primary(0)] = w.client.Public()
	x := w.ending(next)
	after, err := w.cfg.Close(x, members, auth.Ed25519{})
	if err != nil {
		t.Fatal(err)
	}
	if after.Epoch != w.cfg.Epoch+1 || after.Base.Seq != 9 || !after.Base.Mark.IsZero() || after.Primary(0) == w.cfg.Primary(0) {
		t.Errorf("the next epoch: %+v", after)
	}
	if _, err := w.cfg.Close(&Closing{[]byte("other"), x.certificate}, members, auth.Ed25519{}); err == nil {
		t.Error("I11: another configuration than the one that was signed")
	}
	if _, err := after.Close(x, members, auth.Ed25519{}); err == nil {
		t.Error("I11: a closing ended a later epoch")
	}
	for i := range x.certificate {
		bad := &Closing{next, append([]byte(nil), x.certificate...)}
		bad.certificate[i] ^= 1
		if _, err := w.cfg.Close(bad, members, auth.Ed25519{}); err == nil {
			t.Fatalf("I11: byte %d of the certificate changed, and it convinces", i)
		}
	}
}

// What a replica signed in an earlier epoch convicts it as long as it is a
// member, and nobody who has its place after it [I6].
func TestEvidenceOutlivesItsEpoch(t *testing.T) {
	w := newWorld(4)
	vote := func(d byte) *wire.Frame {
		return w.signed(KindPrepare, 2, Vote{View: 4, Seq: 6, Digest: wire.Digest{d}}.encode())
	}
	item := Equivocation(2, vote(1), vote(2))
	for replaced := range 4 {
		members := append([]auth.PublicKey(nil), w.cfg.Members...)
		members[replaced] = w.client.Public()
		after, err := w.cfg.Close(w.ending([]byte("next")), members, auth.Ed25519{})
		if err != nil {
			t.Fatal(err)
		}
		if err := NewOpener(after, auth.Ed25519{}).Verify(item); (err == nil) != (replaced != 2) {
			t.Errorf("I6: replica %d was replaced: %v", replaced, err)
		}
		after.Before = nil
		if NewOpener(after, auth.Ed25519{}).Verify(item) == nil {
			t.Error("I6: convicted in an epoch that is not known")
		}
	}
}

// Retired keys could certify any state, and so frame a correct replica [I6].
func TestOldCertificateNeedsItsSigners(t *testing.T) {
	w := newWorld(5)
	root := func(author int, d byte) *wire.Frame {
		return w.signed(KindCheckpoint, author, Checkpoint{Seq: 8, Root: wire.Digest{d}}.encode())
	}
	item := &Evidence{ChargeDiverged, 4, []*wire.Frame{root(4, 1), root(0, 2), root(1, 2), root(2, 2), root(3, 2)}}
	for replaced, want := range map[int]error{-1: nil, 1: errRetired, 4: errReplaced} {
		members := append([]auth.PublicKey(nil), w.cfg.Members...)
		if replaced >= 0 {
			members[replaced] = w.client.Public()
		}
		after, err := w.cfg.Close(w.ending([]byte("next")), members, auth.Ed25519{})
		if err != nil {
			t.Fatal(err)
		}
		if err := NewOpener(after, auth.Ed25519{}).Verify(item); err != want {
			t.Errorf("I6: replica %d was replaced: %v, want %v", replaced, err, want)
		}
	}
}

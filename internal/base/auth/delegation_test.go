package auth

import (
	"bytes"
	"crypto/ed25519"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func seededSigner(seed byte) Signer {
	return NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize)))
}

func TestDelegationCoversAllItsFields(t *testing.T) {
	operator, other, cluster := seededSigner(1), seededSigner(2).Public(), wire.Digest{1}
	d := Delegate(operator, cluster, seededSigner(3).Public(), 1000)
	if !d.SignedBy(Ed25519{}, cluster, operator.Public()) {
		t.Fatal("a delegation does not verify")
	}
	longer, stolen := *d, *d
	longer.Expires, stolen.Key = 1001, other
	for name, accepted := range map[string]bool{
		"another cluster":  d.SignedBy(Ed25519{}, wire.Digest{2}, operator.Public()),
		"another operator": d.SignedBy(Ed25519{}, cluster, other),
		"a later expiry":   longer.SignedBy(Ed25519{}, cluster, operator.Public()),
		"another key":      stolen.SignedBy(Ed25519{}, cluster, operator.Public()),
	} {
		if accepted {
			t.Errorf("the signature is valid for %s", name)
		}
	}
}

func TestDelegationIsInForceForADayAtMost(t *testing.T) {
	const expires = 10 * MaxDelegationMillis
	for now, want := range map[int64]bool{expires - MaxDelegationMillis - 1: false, expires - MaxDelegationMillis: true, expires: true, expires + 1: false} {
		if got := (&Delegation{Expires: expires}).InForce(now); got != want {
			t.Errorf("%d ms before the expiry, InForce is %v", expires-now, got)
		}
	}
}

func FuzzDecodeDelegation(f *testing.F) {
	raw := Delegate(seededSigner(1), wire.Digest{1}, PublicKey{2}, 3).Encode()
	f.Add(raw)
	f.Add(raw[1:])
	f.Add(append(raw, 0))
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Default, raw, func(b []byte) { _, _ = DecodeDelegation(b) })
		d, err := DecodeDelegation(raw)
		if (err == nil) != (len(raw) == DelegationSize) {
			t.Fatalf("%d bytes give %v", len(raw), err)
		}
		if err == nil && !bytes.Equal(d.Encode(), raw) {
			t.Errorf("%x is a second encoding of %+v", raw, d)
		}
	})
}

// The kind keeps the signature apart from all others of an operator, such as that of a proposal.
func TestDelegationStatementIsFixed(t *testing.T) {
	cluster, operator, d := wire.Digest{1}, PublicKey{2}, Delegation{Key: PublicKey{3}, Expires: 4}
	body := bytes.Join([][]byte{operator[:], d.Key[:], {0, 0, 0, 0, 0, 0, 0, 4}}, nil)
	want := wire.Encode(wire.Header{Kind: 0x87, Cluster: cluster, Author: wire.NoAuthor}, body).Statement()
	if got := d.Statement(cluster, operator); !bytes.Equal(got, want) || len(got) != 131 {
		t.Errorf("the statement is %x, want %x", got, want)
	}
}

package client

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client/internal/conn"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/kv"
)

func configOfSize(n int) *message.Config { return &message.Config{Members: make([]auth.PublicKey, n)} }

func TestOneMemberDecidesNeitherVersionNorFingerprint(t *testing.T) {
	correct := MemberVersion{Active: 1, Fingerprints: []wire.Digest{{1}}}
	v := Versions{{Active: 2, Fingerprints: []wire.Digest{{2}}}, correct, correct, {}}
	if fingerprint, ok := v.Fingerprint(1); v.Active() != 1 || !ok || fingerprint != correct.Fingerprints[0] {
		t.Errorf("the active version is %d, with fingerprint %x", v.Active(), fingerprint)
	}
}

// A refusal has no proof, so a verified read must not report one replica's as the store's answer.
func TestOneReplicaCannotRefuseAVerifiedRead(t *testing.T) {
	r := proofRound{members: &conn.Members{Config: configOfSize(4)}, failed: []int{0, 1, 2, 3}}
	for _, want := range []kv.Code{kv.CodeOK, kv.CodeNoShard} {
		r.refusals = append(r.refusals, kv.CodeNoShard)
		if got := r.refusal(); got != want {
			t.Errorf("%d refusals give the code %v, want %v", len(r.refusals), got, want)
		}
	}
}

func TestReceiptWarnsOfAWeakerEpoch(t *testing.T) {
	for _, c := range []struct {
		weakest, signer int
		want            string
	}{
		{4, 4, ""},
		{3, 4, "tolerated no faulty node: 2 of 3 keys"},
		{4, 7, "fewer faulty nodes (1) than the signing epoch (2): 3 of 4 keys"},
	} {
		var r Receipt
		r.warn(proof.Basis{Weakest: configOfSize(c.weakest), Signer: configOfSize(c.signer), Owner: true})
		if got := strings.Join(r.Warnings, "\n"); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("with epochs of %d and %d members, the warnings are %q, want %q", c.weakest, c.signer, got, c.want)
		}
	}
}

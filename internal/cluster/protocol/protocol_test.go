package protocol

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func signer(seed byte) auth.Signer {
	return auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize)))
}

var (
	operator = signer(9)
	members  = []auth.Signer{signer(1), signer(2)}
	group    = Group{Cluster: wire.Digest{1}, ID: 2, Epoch: 3,
		Members: []auth.PublicKey{members[0].Public(), members[1].Public()}, Operators: []auth.PublicKey{operator.Public()}}
	upgrade = Upgrade{Version: V2, Fingerprint: wire.Digest{4}}
)

func consents(g Group, u Upgrade, signers ...auth.Signer) (all [][]byte) {
	for _, s := range signers {
		all = append(all, g.Consent(u, s))
	}
	return all
}

func TestEnableNeedsAnOperatorAndEveryMember(t *testing.T) {
	order, all := group.Order(upgrade, operator), consents(group, upgrade, members...)
	if got, ok := group.OpenEnable(Enable(order, all), auth.Ed25519{}); !ok || got != upgrade {
		t.Fatalf("a valid Enable opened as %v, %t", got, ok)
	}
	otherCluster, otherGroup, otherEpoch := group, group, group
	otherCluster.Cluster[0]++
	otherGroup.ID++
	otherEpoch.Epoch++
	signed := func(g Group, u Upgrade) []byte { return Enable(g.Order(u, operator), consents(g, u, members...)) }
	for name, op := range map[string][]byte{
		"a missing consent":         Enable(order, all[:1]),
		"a duplicated consent":      Enable(order, consents(group, upgrade, members[0], members[0])),
		"a stranger's consent":      Enable(order, consents(group, upgrade, members[0], operator)),
		"consents of another epoch": Enable(order, consents(otherEpoch, upgrade, members...)),
		"another fingerprint":       Enable(order, consents(group, Upgrade{Version: V2}, members...)),
		"a member's order":          Enable(group.Order(upgrade, members[0]), all),
		"another cluster":           signed(otherCluster, upgrade),
		"another group":             signed(otherGroup, upgrade),
		"another epoch":             signed(otherEpoch, upgrade),
		"an unknown version":        signed(group, Upgrade{Version: Newest + 1}),
		"a later version":           signed(group, Upgrade{Version: V3}),
		"the first version":         signed(group, Upgrade{Version: Oldest}),
	} {
		if _, ok := group.OpenEnable(op, auth.Ed25519{}); ok {
			t.Errorf("Enable was accepted with %s", name)
		}
	}
}

func TestOrderOfAnotherSizeIsMalformed(t *testing.T) {
	order := group.Order(upgrade, operator)
	for _, other := range [][]byte{nil, order[:len(order)-1], append(bytes.Clone(order), 0)} {
		if _, err := group.OpenOrder(other, auth.Ed25519{}); !errors.Is(err, wire.ErrMalformed) {
			t.Errorf("%d bytes: %v", len(other), err)
		}
	}
}

func FuzzOpenEnable(f *testing.F) {
	valid := Enable(group.Order(upgrade, operator), consents(group, upgrade, members...))
	for i := 0; i < len(valid); i += 7 {
		flipped := bytes.Clone(valid)
		flipped[i] ^= 1
		f.Add(flipped)
	}
	f.Add(valid)
	f.Fuzz(func(t *testing.T, op []byte) {
		allocs.Decoder(t, allocs.Default, op, func(b []byte) { group.OpenEnable(b, auth.Ed25519{}) })
		if _, ok := group.OpenEnable(op, auth.Ed25519{}); ok != bytes.Equal(op, valid) {
			t.Fatalf("accepted: %t", ok)
		}
	})
}

func TestStatusTextsAreSafeToPrint(t *testing.T) {
	sent := Status{Active: 1, Fingerprints: make([]wire.Digest, 2), Build: "v1\x1b[2J", Refusal: "a\nb\xff"}
	got, err := DecodeStatus(append(sent.Encode(), "a later field"...))
	if err != nil || got.Build != "v1?[2J" || got.Refusal != "a?b?" {
		t.Fatalf("got %+v, %v", got, err)
	}
}

func FuzzDecodeStatus(f *testing.F) {
	f.Add(Status{Active: 1, Fingerprints: []wire.Digest{{1}, {2}}, Build: "v1", Consent: make([]byte, auth.SignatureSize)}.Encode())
	f.Add(Status{Active: 1, Fingerprints: []wire.Digest{{1}}, ActiveMachine: 2, Machines: MachineRange{2, 3}}.Encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		allocs.Decoder(t, allocs.Default, b, func(b []byte) { _, _ = DecodeStatus(b) })
		s, err := DecodeStatus(b)
		if err != nil {
			return
		}
		if again, err := DecodeStatus(s.Encode()); err != nil || !reflect.DeepEqual(again, s) {
			t.Fatalf("%+v became %+v, %v", s, again, err)
		}
	})
}

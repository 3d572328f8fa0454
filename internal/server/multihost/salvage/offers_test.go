package salvage

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/server/multihost"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

func longDonor(t *testing.T, fill byte) *Donor {
	d, err := NewDonor(Offer{Export: multihost.Export{Records: [][]byte{bytes.Repeat([]byte{fill}, 3*control.ExportChunk)}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func chunk(from *Donor, to *download) *control.Export {
	return from.Answer(control.Packet{Body: &control.GetExport{Offset: uint64(len(to.raw))}}).(*control.Export)
}

func TestDownloadResumesAndNeverMixesOffers(t *testing.T) {
	first, second, d := longDonor(t, 1), longDonor(t, 2), &download{limit: control.MaxExport}
	m := chunk(first, d)
	if !d.take(m) || d.take(m) || len(d.raw) != control.ExportChunk {
		t.Fatalf("a chunk and its repetition give %d bytes", len(d.raw))
	}
	short := chunk(first, d)
	if short.Bytes = short.Bytes[:1]; d.take(short) {
		t.Error("a survivor can keep a download alive a byte at a time")
	}
	for range 2 {
		if d.take(chunk(second, d)) {
			t.Error("starting again counts as progress")
		}
	}
	for range 3 {
		d.take(chunk(second, d))
	}
	if !d.done || d.offer == nil || bytes.Contains(d.offer.Records[0], []byte{1}) {
		t.Errorf("the download is done: %t, and valid: %t", d.done, d.offer != nil)
	}
}

func TestDownloadRefusesAnotherDigest(t *testing.T) {
	from, d := longDonor(t, 1), &download{limit: control.MaxExport}
	for !d.done {
		m := chunk(from, d)
		m.Digest = wire.Digest{1}
		d.take(m)
	}
	if d.offer != nil {
		t.Error("an offer with a wrong digest was accepted")
	}
}

func TestDownloadKeepsNothingOfAnOversizedOffer(t *testing.T) {
	d := &download{limit: 2 * control.ExportChunk}
	if d.take(chunk(longDonor(t, 1), d)) || d.raw != nil || d.problem == "" {
		t.Errorf("it has %d bytes, and the problem %q", len(d.raw), d.problem)
	}
}

func TestFenceCountsOnlyForItsOwnNode(t *testing.T) {
	members := directorytest.NewGroup(wire.Digest{1}, 0).Epoch.Members
	g := &directory.Group{ID: 1, Successor: 2, Origin: directory.Origin{Members: members}, Seats: directory.Seats{Members: members, Nodes: []int{4, 5, 6, 7}}}
	signer := directorytest.Signer(0)
	fence := directory.Signature{Key: signer.Public(), Bytes: signer.Sign(directory.FenceStatement(1, 2, g.Origin))}
	other := directory.Signature{Key: fence.Key, Bytes: signer.Sign(directory.FenceStatement(1, 3, g.Origin))}
	if v := (auth.Ed25519{}); !signedBy(fence, 4, g, v) || signedBy(fence, 5, g, v) || signedBy(other, 4, g, v) {
		t.Error("a fence must count for its signer and its successor, and for nothing else")
	}
}

func FuzzOffer(f *testing.F) {
	first := directorytest.NewGroup(wire.Digest{1}, 0).Epoch
	record := append([]byte{3}, make([]byte, 40)...)
	f.Add(codec.Encode(&Offer{Export: multihost.Export{Records: [][]byte{record, {0}}}, NextFence: make([]directory.Signature, 1), Holds: 2}))
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) { _ = codec.Decode(b, new(Offer)) })
		mutation.Around(t, seed, func(raw []byte) {
			var x Offer
			if codec.Decode(raw, &x) != nil {
				return
			}
			if !bytes.Equal(codec.Encode(&x), raw) {
				t.Errorf("%x is a second encoding", raw)
			}
			if l := Read(first, nil, []Log{x.Log()}, auth.Ed25519{}); len(l.Points()) > 0 || l.Last() != first {
				t.Errorf("%x proves something without a signature", raw)
			}
		})
	})
}

// The builder fetches a state only from the survivors that offer it.
func TestOfferNamesTheStateThatItsDonorHolds(t *testing.T) {
	donor, err := NewDonor(Offer{Holds: 7}, nil)
	if err != nil {
		t.Fatal(err)
	}
	d := &download{limit: control.MaxExport}
	if d.take(chunk(donor, d)); d.offer == nil || d.offer.Holds != 7 {
		t.Errorf("the offer arrives as %+v", d.offer)
	}
}

package admin

import (
	"crypto/ed25519"
	"slices"
	"testing"
	"time"
	"unicode"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

// No proposal can put control characters on a signer's terminal.
func FuzzProposalFile(f *testing.F) {
	p := &directory.Proposal{Command: &directory.RunTask{Keyspace: []byte("a\x1b[2K\r")}}
	f.Add(ProposalText(p))
	f.Add(codec.Encode(p))
	f.Fuzz(func(t *testing.T, raw []byte) {
		allocs.Decoder(t, allocs.Text, raw, func(b []byte) {
			_, _ = proposalArmor.Decode(b, new(directory.Proposal)), codec.Decode(b, new(directory.Proposal))
		})
		var p directory.Proposal
		if proposalArmor.Decode(raw, &p) != nil && codec.Decode(raw, &p) != nil {
			return
		}
		for _, line := range Summarize(&p, time.Time{}).Command {
			if slices.ContainsFunc([]rune(line), unicode.IsControl) {
				t.Fatalf("%q", line)
			}
		}
	})
}

// No file can make up the members against which its item is verified.
func FuzzEvidenceFile(f *testing.F) {
	key := auth.NewSigner(ed25519.NewKeyFromSeed(make([]byte, 32))).Public()
	g := &client.Genesis{Format: 1, Protocol: 2, Name: "test", Created: "2026-01-01T00:00:00Z", Params: client.DefaultGenesisParams(),
		Nodes: []client.GenesisNode{{Key: key.String(), Address: "127.0.0.1:1"}}}
	known, err := files.FirstDirectory(g, nil)
	if err != nil {
		f.Fatal(err)
	}
	item := message.Junk(0, wire.Encode(wire.Header{Kind: 1}, nil)).Encode()
	f.Add(item)
	f.Add(append([]byte(bundleMagic), codec.Encode(&bundle{item: item})...))
	f.Fuzz(func(t *testing.T, file []byte) {
		allocs.Decoder(t, allocs.Default, file, func(b []byte) { _, _, _ = OpenEvidence(g, known, b) })
		if _, r, err := OpenEvidence(g, known, file); err == nil && !slices.Equal(r.Config.Members, []auth.PublicKey{key}) {
			t.Fatalf("members %v", r.Config.Members)
		}
	})
}

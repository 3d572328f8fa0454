package health

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Node 2 has key 2 in epoch 0, key 50 in epoch 1, and key 51 from epoch 2 on. In epoch 3, only node 1 changes its key.
func TestRetiredKeyIsToldFromAForgery(t *testing.T) {
	g := &client.Genesis{Format: 1, Protocol: client.NewestProtocol(), Name: "test", Created: "2026-01-01T00:00:00Z", Params: client.DefaultGenesisParams()}
	for id, address := range []string{"a:1", "b:1", "c:1", "d:1"} {
		g.Nodes = append(g.Nodes, client.GenesisNode{ID: id, Key: directorytest.Signer(id).Public().String(), Address: address})
	}
	for _, c := range []struct {
		name    string
		epoch   uint64 // of the item
		key     int    // that signs it
		known   int    // the reader's epoch
		problem string
	}{
		{"founding key, saved in time", 0, 2, 0, ""},
		{"founding key, retired", 0, 2, 1, validButRetired},
		{"rotated key, saved in time", 1, 50, 1, ""},
		{"rotated key, genesis alone", 1, 50, 0, "it is from epoch 1, and this directory knows the members only up to epoch 0"},
		{"rotated key, retired", 1, 50, 2, validButRetired},
		{"another node's key was retired", 2, 51, 3, ""},
		{"another key", 1, 99, 2, "a signature does not verify (checked with the key that the accused had then"},
		{"the key of another epoch", 1, 2, 2, "a signature does not verify"},
	} {
		known, err := files.FirstDirectory(g, nil)
		if err != nil {
			t.Fatal(err)
		}
		group := directorytest.NewGroup(g.ID(), 0)
		group.Epoch = known.Epoch
		for i, seat := range []int{2, 2, 1}[:c.known] {
			group.Replace(seat, directorytest.Signer(50+i))
		}
		known.Epoch = group.Epoch
		item := message.Evidence{Charge: message.ChargeEquivocation, Culprit: 2}
		for batch := range byte(2) {
			var vote wire.Writer
			vote.U64(1)
			vote.U64(5)
			vote.Raw(append([]byte{batch + 1}, make([]byte, 31)...))
			header := wire.Header{Kind: uint8(message.KindPrepare), Cluster: g.ID(), Epoch: c.epoch, Author: 2}
			item.Frames = append(item.Frames, wire.EncodeSigned(header, vote.B, directorytest.Signer(c.key).Sign))
		}
		if a, b := item.Frames[0].Digest(), item.Frames[1].Digest(); string(a[:]) > string(b[:]) {
			slices.Reverse(item.Frames) // a file has them in the order of their digests
		}
		path := filepath.Join(t.TempDir(), "item")
		if err := os.WriteFile(path, item.Encode(), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := VerifyEvidenceFile(g, known, path)
		if err != nil || got.Accused != 2 || got.Proven != (c.problem == "") || !strings.HasPrefix(got.Problem, c.problem) {
			t.Errorf("%s: %+v, %v", c.name, got, err)
		}
	}
}

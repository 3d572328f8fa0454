package directory_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// A liar can make this proof against itself. If one correct member of group 0 stated it too, those that
// still run a build of protocol 7 would fail to decode it in every replay of that slot.
func TestProofWithASharedSignatureWaitsForTheUpgrade(t *testing.T) {
	f := newCourt(t)
	g := f.Group(1)
	cfg := g.Config(f.group0.Epoch.Config)
	primary := cfg.Primary(0)
	liar := signer(g.Seats.Nodes[primary])

	request := wire.Header{Kind: uint8(message.KindRequest), Cluster: clusterID, Author: wire.NoAuthor}
	noBatch := wire.Encode(request, []byte("one"))
	wire.SignTogether([]*wire.Frame{noBatch, wire.Encode(request, []byte("another"))}, liar.Sign)
	var vote wire.Writer
	digest := noBatch.Digest()
	vote.U64(0)
	vote.U64(1)
	vote.Raw(digest[:])
	header := wire.Header{Kind: uint8(message.KindPrePrepare), Cluster: clusterID, Group: 1, Epoch: cfg.Epoch, Author: uint16(primary)}
	frames := []*wire.Frame{wire.EncodeSigned(header, vote.B, liar.Sign), noBatch}
	p := directory.NewLieProof(&message.Evidence{Charge: message.ChargeBatch, Culprit: primary, Frames: frames}, cfg)

	if f.judge(p, directory.EpochStart{}) == nil {
		t.Error("a member states the proof before protocol 8")
	}
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V8}}))
	for id := range f.Head().NextNode {
		f.SetSupport(f.Node(id))
	}
	f.Activate()
	f.must(f.judge(p, directory.EpochStart{}))
}

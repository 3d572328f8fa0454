package salvage

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/server/multihost"
)

// survivor answers a builder's packet, or returns nil.
type survivor func(control.Packet) control.Message

// offering returns a survivor with a log, and with a fence that a node has signed.
func offering(t *testing.T, signer int, records ...[]byte) survivor {
	origin, s := directory.Origin{Members: directorytest.NewGroup(wire.Digest{1}, 0).Epoch.Members}, directorytest.Signer(signer)
	d, err := NewDonor(Offer{Export: multihost.Export{Fence: directory.Signature{Key: s.Public(), Bytes: s.Sign(directory.FenceStatement(0, 1, origin))}, Records: records}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return d.Answer
}

// build runs a builder for up to a simulated minute. Node 0 is a correct survivor, and node 1 the other.
func build(t *testing.T, other survivor, destroyed ...int) (b *Builder, fetched bool, err error) {
	first, survivors := directorytest.NewGroup(wire.Digest{1}, 0).Epoch, []survivor{offering(t, 0), other}
	g := &directory.Group{Successor: 1, Ranges: directory.Everything(), Origin: directory.Origin{Members: first.Members},
		Seats: directory.Seats{Members: first.Members, Nodes: []int{0, 1, 2, 3}}}
	g.Orders.Step.Next = directory.Seats{Members: first.Members.Replace(3, placement.Node{Key: directorytest.Signer(4).Public()}), Nodes: g.Seats.Nodes}
	terms := &directory.Recovery{Replacement: directory.Replacement{Survivors: []int{0, 1}}, Concessions: directory.Concessions{Destroyed: destroyed}}
	s := &directory.Snapshot{Groups: []*directory.Group{g}, Recoveries: []*directory.Recovery{terms}, Policy: new(directory.FirstPolicy(protocol.Newest))}
	for id, n := range first.Members.Nodes {
		s.Nodes = append(s.Nodes, &directory.Node{ID: id, Identity: directory.Identity{Node: n}})
	}
	b = NewBuilder(Job{Directory: s, MaxOffer: control.MaxExport, Options: host.Options{Config: first.Config, First: first.Members, Verifier: auth.Ed25519{}},
		Send: func(to placement.Node, p control.Packet) {
			id := slices.Index(first.Config.Members, to.Key)
			b.Receive(id, control.Packet{Body: survivors[id](p)})
		}})
	for now := message.Ticks(0); now < 60*second && !fetched && err == nil; now += second {
		fetched, err = b.Tick(now)
	}
	return b, fetched, err
}

func TestBuilderNamesWhoHoldsItUp(t *testing.T) {
	for name, liar := range map[string]survivor{
		"silent":      func(control.Packet) control.Message { return nil },
		"never ready": func(control.Packet) control.Message { return &control.Export{} },
		"endless": func(p control.Packet) control.Message {
			return &control.Export{Size: control.MaxExport, Offset: p.Body.(*control.GetExport).Offset, Bytes: make([]byte, control.ExportChunk)}
		},
	} {
		if b, fetched, err := build(t, liar, 2, 3); fetched || !slices.Equal(b.Awaited(), []int{1}) {
			t.Errorf("%s: the builder is done: %t, %v; it names %v", name, fetched, err, b.Awaited())
		}
	}
	if b, _, err := build(t, offering(t, 0), 3); err == nil || !strings.Contains(err.Error(), "promise to stop") || !slices.Equal(b.Awaited(), []int{1}) {
		t.Errorf("with another node's fence: %v; the builder names %v", err, b.Awaited())
	}
	if b, fetched, err := build(t, offering(t, 1), 2, 3); !fetched || b.Awaited() != nil {
		t.Errorf("with correct survivors: %v; the builder names %v", err, b.Awaited())
	}
}

// stableRecord returns the log record of a checkpoint that the keys numbered from first have signed.
func stableRecord(first int) []byte {
	const recStable = 8
	return slices.Concat([]byte{recStable}, make([]byte, 16), directorytest.NewGroup(wire.Digest{1}, first).Certify(directory.Stamp{}).Stable)
}

func TestBuilderCountsOnlyIntactLogs(t *testing.T) {
	for name, liar := range map[string]survivor{
		"another node's fence": offering(t, 0),
		"a malformed record":   offering(t, 1, append([]byte{0x7f}, make([]byte, 16)...)),
		"a forged certificate": offering(t, 1, stableRecord(10)),
	} {
		if _, _, err := build(t, liar, 2, 3); !errors.Is(err, directory.ErrLossy) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if b, _, err := build(t, offering(t, 1, stableRecord(0)), 2, 3); err != nil || len(b.logs.Points()) != 1 {
		t.Errorf("a true certificate does not count: %v", err)
	}
}

func TestBuilderDoesNotCountAConvictedLog(t *testing.T) {
	b, _, err := build(t, offering(t, 1), 2, 3)
	if err != nil {
		t.Fatal(err)
	}
	b.job.Directory.Head = &directory.Head{}
	b.job.Directory, b.intact = directorytest.Convicted(b.job.Directory, 1, message.ChargeEquivocation, 0), 0
	if err := b.readOffers(); !errors.Is(err, directory.ErrLossy) {
		t.Errorf("with one correct survivor of four: %v", err)
	}
}

// slotRecord returns a log record that speaks of a slot.
func slotRecord(epoch uint64, slot message.Seq) []byte {
	const recExecuted = 9
	var w wire.Writer
	w.U8(recExecuted)
	w.U64(0)
	w.U64(epoch)
	w.U64(uint64(slot))
	w.Raw(make([]byte, len(wire.Digest{})))
	return w.B
}

func TestSlotsBeyondAClosingAreNoLoss(t *testing.T) {
	g := directorytest.NewGroup(wire.Digest{1}, 0)
	first := g.Epoch
	g.Replace(3, directorytest.Signer(4))
	closed := g.Epoch.Config.Base.Seq
	for epoch, want := range []message.Seq{closed, closed + 1} {
		log := Log{Closings: g.Epoch.Chain, Records: [][]byte{slotRecord(uint64(epoch), closed+1)}}
		logs := Read(first, nil, []Log{log}, auth.Ed25519{})
		if got := logs.Known(); got != want {
			t.Errorf("with a slot of epoch %d, the logs know slot %d, want %d", epoch, got, want)
		}
	}
}

func TestEpochThatCannotHaveBegunIsNoLoss(t *testing.T) {
	for epoch, want := range []bool{true, false} {
		b, _, err := build(t, offering(t, 1, slotRecord(uint64(epoch), 29)), 2, 3)
		if err != nil {
			t.Fatal(err)
		}
		if c := b.coverage(28, b.old.Orders.Step.Next.Members.Digest()); c.Complete() != want {
			t.Errorf("with a survivor in epoch %d, the coverage is %+v", epoch, c)
		}
		if b.coverage(29, wire.Digest{1}).Complete() {
			t.Error("unknown members count as not having begun")
		}
	}
}

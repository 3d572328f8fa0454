package salvage

import (
	"errors"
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
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// lostGroup is group 1 of four nodes, of which 0 and 1 are destroyed. The keys of its epoch 0 have the nodes' numbers.
type lostGroup struct {
	job    Job
	row    *directory.Group
	offers map[int]Offer // by survivor
}

func newLostGroup(acceptLoss bool) *lostGroup {
	root, all := directorytest.NewGroup(wire.Digest{1}, 0).Epoch, []int{0, 1, 2, 3}
	f := &directory.Founding{Operators: []directory.Operator{{Key: directorytest.Signer(99).Public()}}, Threshold: 1, Policy: directory.FirstPolicy(protocol.Newest),
		Groups: []directory.FoundingGroup{
			{ID: 0, Nodes: all, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
			{ID: 1, Nodes: all, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
		}}
	for _, n := range root.Members.Nodes {
		f.Nodes = append(f.Nodes, directory.Identity{Node: n})
	}
	s := directory.NewCopy(f, root, auth.Ed25519{}).Snapshot
	s.Group(1).Successor = 2
	s.Recoveries = []*directory.Recovery{{Replacement: directory.Replacement{Group: 1, Survivors: []int{2, 3}},
		Concessions: directory.Concessions{Destroyed: []int{0, 1}, AcceptLoss: acceptLoss}}}
	first := s.Group(1).Origin.Epoch(root.Config, 1)
	return &lostGroup{row: s.Group(1), offers: map[int]Offer{}, job: Job{Directory: s, Group: 1, MaxOffer: control.MaxExport,
		Store: func(message.Seq) (Store, error) { return storage.NewMemRows(), nil },
		Options: host.Options{Config: first.Config, First: first.Members, Verifier: auth.Ed25519{}, Machine: kv.Machine{},
			Sessions: host.DefaultSessions(), Founding: f, Protocol: protocol.Newest}}}
}

// vote appends a message that a member of epoch 0 has signed.
func (g *lostGroup) vote(w *wire.Writer, kind message.Kind, seat int, body []byte) {
	header := wire.Header{Kind: uint8(kind), Cluster: g.job.Options.Config.Cluster, Group: 1, Author: uint16(seat)}
	w.Bytes(wire.EncodeSigned(header, body, directorytest.Signer(seat).Sign).Raw())
}

// emptySlots returns the records of a log in which the first slots of epoch 0 are prepared, without requests.
func (g *lostGroup) emptySlots(count uint64) (records [][]byte) {
	const recPrepared = 3
	primary := g.job.Options.Config.Primary(0)
	for slot := uint64(1); slot <= count; slot++ {
		var body, record wire.Writer
		body.U64(0)
		body.U64(slot)
		body.Raw(make([]byte, len(wire.Digest{})))
		record.U8(recPrepared)
		record.U64(1)
		record.U64(0)
		g.vote(&record, message.KindPrePrepare, primary, body.B)
		record.U16(2)
		for _, seat := range [][]int{{1, 2}, {0, 2}, {0, 1}, {0, 1}}[primary] {
			g.vote(&record, message.KindPrepare, seat, body.B)
		}
		records = append(records, record.B)
	}
	return records
}

// closeAt returns the closing with which epoch 0 gives node 3 the key 13, and orders that change in the group's row.
func (g *lostGroup) closeAt(slot uint64) *message.Closing {
	next := g.row.Seats.Members.Replace(3, placement.Node{Key: directorytest.Signer(13).Public()})
	g.row.Orders.Step.Next = directory.Seats{Members: next, Nodes: g.row.Seats.Nodes}
	var body, certificate, closing wire.Writer
	root, members := wire.Digest{7}, next.Digest()
	body.U64(slot)
	body.I64(1)
	body.Raw(root[:])
	body.Raw(members[:])
	certificate.U16(3)
	for seat := range 3 {
		g.vote(&certificate, message.KindCheckpoint, seat, body.B)
	}
	closing.Bytes(next.Encode())
	closing.Bytes(certificate.B)
	return message.DecodeClosing(new(wire.NewReader(closing.B)))
}

func (g *lostGroup) survives(node, key int, records [][]byte, closings ...*message.Closing) {
	s := directorytest.Signer(key)
	fence := directory.Signature{Key: s.Public(), Bytes: s.Sign(directory.FenceStatement(1, 2, g.row.Origin))}
	g.offers[node] = Offer{Export: multihost.Export{Fence: fence, Records: records}, Closings: directory.Closings{List: closings}}
}

func (g *lostGroup) attest(t *testing.T) (*directory.Attestation, error) {
	var b *Builder
	g.job.Send = func(to placement.Node, p control.Packet) {
		for node, offer := range g.offers {
			d, err := NewDonor(offer, nil)
			if err != nil {
				t.Fatal(err)
			} else if offer.Fence.Key == to.Key {
				b.Receive(node, control.Packet{Body: d.Answer(p)})
			}
		}
	}
	b = NewBuilder(g.job)
	defer b.Close()
	for now, fetched := message.Ticks(0), false; !fetched; now += second {
		var err error
		if fetched, err = b.Tick(now); err != nil { // at the latest when its patience ends
			t.Fatal(err)
		}
	}
	return b.Finish(storage.NewMemRows())
}

func requireUnproven(t *testing.T, a *directory.Attestation, err error, reason string) {
	t.Helper()
	if a != nil || !errors.Is(err, control.ErrUnproven) || !strings.HasPrefix(control.Problem(err), control.ErrUnproven.Error()) ||
		!strings.Contains(err.Error(), reason) || !strings.Contains(control.Problem(err), "tagma recover group 1") {
		t.Errorf("the builder attests %+v, or gives another reason than %q: %v", a, reason, err)
	}
}

// Both survivors are correct. A later view has closed the epoch with another batch than node 2 has prepared for slot 3.
func TestStateWithoutTheClosingBatchIsNotComplete(t *testing.T) {
	for _, acceptLoss := range []bool{false, true} {
		g := newLostGroup(acceptLoss)
		g.survives(2, 2, g.emptySlots(3))
		g.survives(3, 13, nil, g.closeAt(3))
		a, err := g.attest(t)
		requireUnproven(t, a, err, "closed epoch 0")
	}

	// Released builds know that a state which ends before the closing slot is lossy, and attest the same.
	g := newLostGroup(true)
	g.survives(2, 2, g.emptySlots(2))
	g.survives(3, 13, nil, g.closeAt(3))
	if a, err := g.attest(t); err != nil || !a.Lossy {
		t.Errorf("before the closing slot, the builder attests %+v: %v", a, err)
	}
}

func TestGroupWithoutDataNeedsNoClosingBatch(t *testing.T) {
	g := newLostGroup(false)
	g.row.Ranges = nil
	g.survives(2, 2, g.emptySlots(3))
	g.survives(3, 13, nil, g.closeAt(3))
	if a, err := g.attest(t); err != nil || a.Lossy {
		t.Errorf("the builder attests %+v: %v", a, err)
	}
}

// Node 3 has the retired keys, and signs slots that the group never ordered. Accepting a loss does not accept that.
func TestStateThatRetiredKeysCouldForgeIsNotAttested(t *testing.T) {
	for retired := range 4 {
		g := newLostGroup(true)
		keys := []int{0, 1, 2}
		for seat := range retired {
			keys[seat] += 10
			g.row.Seats.Members = g.row.Seats.Members.Replace(seat, placement.Node{Key: directorytest.Signer(keys[seat]).Public()})
		}
		g.survives(2, keys[2], g.emptySlots(2))
		g.survives(3, 3, g.emptySlots(9))
		a, err := g.attest(t)
		if retired > 1 { // with the liar's own key, they are a quorum
			requireUnproven(t, a, err, "retired node keys")
		} else if err != nil || a.Lossy != (retired == 1) {
			t.Errorf("with %d retired keys, the builder attests %+v: %v", retired, a, err)
		}
	}
}

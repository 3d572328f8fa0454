package multihost

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

// configOf returns the first epoch of a node's group, and its seat there.
func (r *rig) configOf(node int) (*message.Config, int) {
	return r.source.Group(uint64(node / 4)).Config(r.source.Epoch.Config), node % 4
}

// checkpointOf signs a body in the name of a node, with the key of signer.
func (r *rig) checkpointOf(node, signer int, body []byte) *wire.Frame {
	cfg, seat := r.configOf(node)
	h := wire.Header{Kind: uint8(message.KindCheckpoint), Cluster: rigCluster, Group: cfg.Group, Author: uint16(seat)}
	return wire.EncodeSigned(h, body, rigSigners[signer].Sign)
}

// equivocationOf returns two checkpoints of a node for a slot. They prove a lie if signer is that node.
func (r *rig) equivocationOf(node, signer int, slot byte) *message.Evidence {
	e := &message.Evidence{Charge: message.ChargeEquivocation, Culprit: node % 4}
	for root := range byte(2) {
		body := make([]byte, 80)
		body[7], body[16] = slot, root
		e.Frames = append(e.Frames, r.checkpointOf(node, signer, body))
	}
	slices.SortFunc(e.Frames, func(a, b *wire.Frame) int { x, y := a.Digest(), b.Digest(); return bytes.Compare(x[:], y[:]) })
	return e
}

func (r *rig) invalidOf(node, size int) *message.Evidence {
	return &message.Evidence{Charge: message.ChargeInvalid, Culprit: node % 4, Frames: []*wire.Frame{r.checkpointOf(node, node, make([]byte, size))}}
}

func (r *rig) accuse(from int, e *message.Evidence, sponsored bool) (worth bool) {
	cfg, _ := r.configOf(4 * int(e.Frames[0].Group))
	return r.tell(from, 0, &control.Accuse{Proof: codec.Encode(directory.NewLieProof(e, cfg)), Sponsored: sponsored})
}

func (r *rig) recordConviction(node int, charge message.Charge) {
	r.edit.AddConviction(&directory.Conviction{Offence: directory.Offence{Node: node, Key: keyOf(node), Charge: charge, Group: uint64(node / 4)}})
	r.announce()
	r.settle()
}

func TestLiarCannotStallShortProofsWithItsVote(t *testing.T) {
	for size, want := range map[int]int{3: 2, 2 * shortValue: 1} {
		r := runningRig(t, 0)
		r.accuse(3, r.invalidOf(3, size), true)
		r.settle() // this member sponsors it too
		e := &group.Env{Control: struct{ machine.Rows }{storage.NewMemRows()}, All: storage.NewMemRows(), Epoch: *r.keeper.Epoch,
			Seq: 1, Time: 1e6, Protocol: protocol.Newest}
		s := group.Load(e, r.founding)
		s.Begin(e)
		st := r.examiner.proofs(s, e)[1]
		st.Value = nil
		for _, id := range []int{0, 3} {
			s.Execute(e, keyOf(id), control.EncodeOp(0, &control.Witness{Statements: []control.Statement{st}}))
		}
		r.expect(s.Standing(e, &st).Agreed, "the votes have not counted")
		got := len(r.examiner.proofs(s, e))
		r.expect(got == want, "with a lie of %d bytes, the member states %d proofs, want %d", size, got, want)
	}
}

func TestExaminerLimitsWhatOthersCostIt(t *testing.T) {
	r := runningRig(t, 0)
	holds := func(queued, sponsors int, after string) {
		t.Helper()
		r.settle()
		r.expect(len(r.examiner.queue) == queued && len(r.examiner.sponsored) == sponsors,
			"after %s, it has %d proofs and %d sponsors", after, len(r.examiner.queue), len(r.examiner.sponsored))
	}
	r.expect(!r.accuse(clientID, r.equivocationOf(5, 5, 1), false), "a client's proof is worth its cost")
	r.accuse(4, r.equivocationOf(5, 5, 1), true)
	holds(0, 0, "proofs of a client, and of a sponsor that is no member")

	r.expect(!r.tell(6, 0, &control.Accuse{Proof: []byte{1}}), "a malformed proof is worth its cost")
	r.expect(!r.accuse(4, r.equivocationOf(5, 4, 1), false), "a forged proof is worth its cost")
	r.accuse(4, r.equivocationOf(5, 5, 1), false)
	holds(0, 0, "a forged proof, and a valid one of the same sender")

	r.now += 2 * second
	r.accuse(4, r.equivocationOf(5, 5, 1), false)
	r.accuse(4, r.equivocationOf(5, 5, 2), false)
	r.accuse(4, r.invalidOf(5, 3), false)
	holds(1, 1, "three proofs against one node")
	r.accuse(1, r.equivocationOf(5, 5, 2), true)
	r.accuse(1, r.equivocationOf(6, 6, 1), true)
	holds(1, 2, "two proofs of one sponsor")

	r.recordConviction(5, message.ChargeEquivocation)
	holds(0, 0, "the conviction")
	r.must(r.edit.Run(&directory.ReplaceNode{ID: 4, With: directory.Identity{Node: placement.Node{Key: keyOf(strangerID)}}}))
	r.announce()
	r.accuse(4, r.equivocationOf(6, 6, 1), false)
	holds(0, 0, "a proof from a retired key")

	for node := range spareID {
		r.accuse(7, r.invalidOf(node, 3), false)
		r.accuse(7, r.equivocationOf(node, node, 1), false)
	}
	holds(maxQueuedProofs, 1, "two proofs against each node")
}

func TestProofIsKeptOnlyWhileItsKeyIsCurrent(t *testing.T) {
	r := foundedRig(t, 4, rigFounding())
	r.restart(r.source.Export())
	r.settle()
	r.Replica(1).found = []*message.Evidence{r.equivocationOf(5, 5, 1), r.equivocationOf(5, 5, 2)}
	r.clock.soon()
	r.settle()
	r.expect(len(r.accuser.pending) == 1, "%d proofs are kept", len(r.accuser.pending))
	r.must(r.edit.Run(&directory.ReplaceNode{ID: 5, With: directory.Identity{Node: placement.Node{Key: keyOf(strangerID)}}}))
	r.announce()
	r.settle()
	r.expect(len(r.accuser.pending) == 0, "the proof of a retired key is kept")
}

func TestProofWithoutItsClosingIsNotSent(t *testing.T) {
	r := runningRig(t, 4)
	replica, e := r.Replica(1), r.invalidOf(5, 3)
	later := *replica.Config
	later.Epoch, e.Frames[0].Epoch = 1, 1
	replica.Config, replica.found = &later, []*message.Evidence{e}
	r.accuser.take(replica)
	r.expect(len(r.accuser.pending) == 0, "a proof waits that group 0 cannot verify")
}

func TestAtMostFLiarsAreDeposed(t *testing.T) {
	r := runningRig(t, 4)
	r.recordConviction(5, message.ChargeInvalid)
	r.expect(r.Replica(1).liars.Len() == 1 && r.Replica(1).liars.Has(1), "the seats %b must not lead", r.Replica(1).liars)
	r.recordConviction(6, message.ChargeInvalid)
	r.expect(r.Replica(1).liars == 0, "with more than f liars, the seats %b must not lead", r.Replica(1).liars)
}

func TestDivergedNodeLosesItsSeatWhicheverBuildItNames(t *testing.T) {
	r := runningRig(t, 0)
	r.tell(5, 0, &control.Vitals{Build: "another"})
	r.recordConviction(5, message.ChargeDiverged)
	r.expect(len(r.planning.result) == 1 && r.planning.result[0].Topic == control.TopicRemoval, "the member states %v", r.planning.result)
}

// No row changes when the wait ends, so only the clock can make the member look again.
func TestRemovalIsProposedOnceItsSuccessorHasWaited(t *testing.T) {
	r := runningRig(t, 0)
	const minute, changes = 60_000, 34 // the last two cost a wait of 4 s
	for i := range int64(changes) {
		r.edit = directory.Edit(r.rows, 1e12+tickMillis*int64(r.now)-(changes-1-i)*minute)
		for id := range spareID + 1 {
			r.edit.SetDisk(id, directory.Disk{Level: []directory.DiskLevel{directory.Full, directory.Fair}[i%2]})
		}
		r.certify()
	}
	r.recordConviction(5, message.ChargeDiverged)
	r.expect(len(r.planning.result) == 0, "during the wait, the member states %v", r.planning.result)
	r.now += 5 * second
	r.settle()
	r.expect(len(r.planning.result) == 1 && r.planning.result[0].Topic == control.TopicRemoval, "afterwards it states %v", r.planning.result)
}

func TestProofOfTheNewestEpochCarriesItsClosing(t *testing.T) {
	r := runningRig(t, spareID)
	r.seat(0, true, 0, 1, 2, spareID)
	r.keeper.Replace(3, rigSigners[spareID])
	r.announce()
	r.hear(0, r.keeper.Epoch.Chain)
	start, known := r.Replica(0).epochStart(1)
	r.expect(known && len(start.Closing.List) == 1 && start.Before.Epoch == 0, "the epoch is known: %t, and starts with %+v", known, start)
}

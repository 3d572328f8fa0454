package group

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestRotationNeedsAQuorum(t *testing.T) {
	old, next := directorytest.Signer(3), directorytest.Signer(strangerID)
	for name, ask := range map[string]func(*harness){
		"a renewal": func(h *harness) { h.submit(3, &control.Renew{Renewal: directory.NewRenewal(h.cluster, old, next)}) },
		"a change": func(h *harness) {
			members := h.e.Epoch.Members.Replace(3, placement.Node{Key: next.Public(), Address: "node:4"})
			h.runSlot(func() {
				h.expect(h.Change(h.e, placement.Sign(h.cluster, members, old, next)) == nil, "the change is refused")
			})
		},
	} {
		h := founded(t, 0)
		ask(h)
		waiting := h.Rotations(h.e)
		if len(waiting) != 1 {
			t.Fatalf("%s leaves %d requests", name, len(waiting))
		}
		h.say(waiting[0], 3, 0, 4)
		ask(h) // the votes stay
		h.expect(h.dir().Node(3).Key == old.Public(), "%s takes effect with two members", name)
		h.say(waiting[0], 1)
		h.expect(h.dir().Node(3).Key == next.Public() && len(h.Rotations(h.e)) == 0, "%s has no effect with a quorum", name)
	}
}

// A liar could otherwise collect the statements while it is honest, and add its own once it has been caught.
func TestStatementsOnARotationExpire(t *testing.T) {
	h, old := founded(t, 0), directorytest.Signer(3)
	h.submit(3, &control.Renew{Renewal: directory.NewRenewal(h.cluster, old, directorytest.Signer(strangerID))})
	st := h.Rotations(h.e)[0]
	h.say(st, 0, 1)
	h.wait(opinionFor + 1)
	h.say(st, 3)
	h.expect(h.dir().Node(3).Key == old.Public(), "expired statements have allowed a rotation")
	h.say(st, 0, 1)
	h.expect(h.dir().Node(3).Key != old.Public(), "repeated statements have not allowed it")
}

func TestProofIsStatedByMembersAndReadByOperators(t *testing.T) {
	h, liar := founded(t, 0), directorytest.Signer(3)
	header := wire.Header{Kind: uint8(message.KindCheckpoint), Cluster: h.cluster, Author: 3}
	e := &message.Evidence{Charge: message.ChargeInvalid, Culprit: 3, Frames: []*wire.Frame{wire.EncodeSigned(header, make([]byte, message.MaxEvidence-1000), liar.Sign)}}
	proof := codec.Encode(directory.NewLieProof(e, h.e.Epoch.Config))
	renew := &control.Renew{Renewal: directory.NewRenewal(h.cluster, liar, directorytest.Signer(strangerID))}
	h.submit(3, renew)

	for _, closed := range []control.Statement{control.NewStatement(control.TopicProof, 4, 1, nil), control.NewStatement(control.TopicProof, 0, 2, nil),
		control.NewStatement(control.TopicRemoval, 1, 1, nil), control.NewStatement(control.TopicRemoval, 0, 2, nil), control.NewStatement(control.TopicRotation, 2, h.e.Seq, nil)} {
		h.expect(!h.Standing(h.e, &closed).Open, "%+v is open", closed.Subject)
	}
	st := control.NewStatement(control.TopicProof, 0, 1, proof)
	h.say(st, 0, 4)
	h.expect(!h.dir().Convicted(3), "one member has convicted a node")
	h.say(st, 1)
	h.expect(h.dir().Convicted(3) && len(h.Rotations(h.e)) == 0, "two members have not convicted a node and ended its request")
	h.expect(strings.Contains(h.submit(3, renew).Refusal, "convicted"), "a convicted node may ask for a new key")

	for id, want := range map[int][]byte{operatorID: proof, clientID: nil, backupID: nil, 0: nil} {
		var a control.LieProofAnswer
		codec.MustDecode(h.ReadLieProof(h.e, testKeys[id], control.EncodeOp(0, &control.GetLieProof{Conviction: 1})), &a)
		h.expect(a.Denied == (want == nil) && bytes.Equal(a.Proof, want), "key %d gets %d bytes", id, len(a.Proof))
	}
}

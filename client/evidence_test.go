package client

import (
	"bytes"
	"crypto/ed25519"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// accusers is a group whose keys are known.
type accusers struct {
	cfg     *message.Config
	signers []auth.Signer
}

func newAccusers() *accusers {
	g := &accusers{cfg: &message.Config{Params: message.Defaults()}}
	for id := range 4 {
		s := auth.NewSigner(ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(id + 1)}, 32)))
		g.signers = append(g.signers, s)
		g.cfg.Members = append(g.cfg.Members, s.Public())
	}
	return g
}

// item is evidence of a message without a body, signed by signer.
func (g *accusers) item(culprit, signer, size int) *message.Evidence {
	h := wire.Header{Kind: uint8(message.KindViewChange), Cluster: g.cfg.Cluster, Author: uint16(culprit)}
	f := wire.EncodeSigned(h, make([]byte, size), g.signers[signer].Sign)
	return &message.Evidence{Charge: message.ChargeInvalid, Culprit: culprit, Frames: []*wire.Frame{f}}
}

func held(id int, refs ...message.EvidenceRef) Probe {
	return Probe{ID: id, Report: &message.Report{Held: refs}}
}

// TestGather: each item is listed once, with all that name it, and a name that
// two replicas give to different things is two.
func TestGather(t *testing.T) {
	g := newAccusers()
	a, b := g.item(2, 2, 1).Ref(), g.item(1, 1, 2).Ref()
	twisted := a
	twisted.Culprit = 0
	all := gather([]Probe{held(0, a), {ID: 1}, held(2, b, b), held(3, a, twisted)})
	if len(all) != 3 || all[0].EvidenceRef != twisted || all[1].EvidenceRef != b || all[2].EvidenceRef != a ||
		!slices.Equal(all[2].Seen, []int{0, 3}) || !slices.Equal(all[1].Seen, []int{2}) {
		t.Errorf("%+v", all)
	}
}

// TestNobodyMakesEvidenceUp: what a replica shows counts only if it was named,
// fits its id, holds, and is no more than a replica may keep.
func TestNobodyMakesEvidenceUp(t *testing.T) {
	g := newAccusers()
	good, false1 := g.item(2, 2, 1), g.item(1, 3, 1)
	opener := message.NewOpener(g.cfg, auth.Ed25519{})
	all := gather([]Probe{held(0, good.Ref(), false1.Ref()), held(3, good.Ref())})
	show := func(items ...*message.Evidence) int {
		return exhibit(all, opener, &message.Report{Shown: items}, message.MaxBook)
	}
	if show(false1) != message.MaxBook || show(g.item(2, 2, 3)) != message.MaxBook || show() != message.MaxBook || exhibit(all, opener, nil, 7) != 7 {
		t.Error("a replica that shows nothing of use is asked again")
	}
	for _, x := range all {
		if x.Item != nil || x.Proven() {
			t.Errorf("%v against %d is made up", x.Charge, x.Culprit)
		}
	}
	if exhibit(all, opener, &message.Report{Shown: []*message.Evidence{good}}, 10) != 10 || all[1].Item != nil {
		t.Error("a replica shows more than it may hold")
	}
	if used := show(false1, good); used <= 0 || used >= message.MaxBook || !all[1].Proven() || all[0].Proven() {
		t.Errorf("used %d, %+v", used, all)
	}
	if show(good) != message.MaxBook {
		t.Error("the same again is news")
	}
}

func TestLiarCannotKeepBackWhatAnotherHolds(t *testing.T) {
	proof := newAccusers().item(0, 0, 1).Ref()
	all, room := gather([]Probe{held(0, proof), held(2, proof)}), []int{1, 1, 1, 1}
	first, _ := assignItems(all, room, 0)
	second, _ := assignItems(all, room, 1)
	if len(first[2])+len(second[2]) != 1 {
		t.Errorf("the correct holder is not asked once in two rounds: %v, %v", first, second)
	}
}

func TestLiarCannotListMoreThanAReplicaHolds(t *testing.T) {
	g := newAccusers()
	var flood []message.EvidenceRef
	for size := range 100 {
		flood = append(flood, g.item(0, 0, size).Ref())
	}
	other := g.item(1, 1, 1).Ref()
	all := gather([]Probe{held(0, append(flood, other)...), held(2, flood[50:50+maxOfCharge]...)})
	if want := 2*maxOfCharge + 1; len(all) != want {
		t.Errorf("%d items are listed, want %d", len(all), want)
	}
}

func TestWitnessedItemsAreAskedForAfterSignedOnes(t *testing.T) {
	all := []Exhibit{{EvidenceRef: message.EvidenceRef{Charge: message.ChargeJunk}, Seen: []int{1}},
		{EvidenceRef: message.EvidenceRef{Charge: message.ChargeEquivocation}, Seen: []int{0, 1}}}
	if wanted, _ := assignItems(all, []int{1, 1}, 0); len(wanted[0]) != 1 || len(wanted[1]) > 0 {
		t.Errorf("while a proof is missing, the replicas are asked for %v", wanted)
	}
	all[1].Item = new(message.Evidence)
	if wanted, _ := assignItems(all, []int{1, 1}, 1); len(wanted[1]) != 1 {
		t.Errorf("with the proof, the replicas are asked for %v", wanted)
	}
}

package multihost

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestClaimsNeedAWeakQuorumOfMembers(t *testing.T) {
	r, page := newRig(t, 0), wire.Digest{7}
	g := r.source.Groups[1]
	claim := func(number, move, pages uint64, digests ...wire.Digest) *control.Progress {
		return &control.Progress{Status: directory.Status{Number: number, Move: move}, Pages: pages, Digests: digests}
	}
	r.expect(!claims{}.add(g, keyOf(8), claim(2, 1, 0)) && !claims{}.add(nil, keyOf(4), claim(2, 1, 0)), "I13: a claim from outside the group was kept")
	for name, x := range map[string]struct {
		claims        []*control.Progress // of nodes 4, 5 and so on
		status, pages uint64
		digest        wire.Digest // of page 3 of move 1
	}{
		"one member":      {[]*control.Progress{claim(2, 1, 2, page)}, 0, 0, wire.Digest{}},
		"two agree":       {[]*control.Progress{claim(2, 1, 2, page), claim(2, 1, 2, page)}, 2, 2, page},
		"one exaggerates": {[]*control.Progress{claim(9, 1, 2, wire.Digest{8}), claim(2, 1, 1, page, page)}, 0, 1, wire.Digest{}},
		"two lag":         {[]*control.Progress{claim(3, 1, 3, page), claim(3, 1, 3, page), claim(2, 1, 1), claim(2, 1, 1)}, 3, 3, wire.Digest{}},
		"an earlier move": {[]*control.Progress{claim(2, 0, 2, page), claim(2, 0, 2, page)}, 2, 0, wire.Digest{}},
	} {
		c := claims{}
		for seat, p := range x.claims {
			c.add(g, keyOf(4+seat), p)
		}
		r.expect(c.status(g).Number == x.status && c.pages(g, 1) == x.pages && c.digest(g, 1, 3) == x.digest,
			"I13: %s: status %d, %d pages, digest %.4s", name, c.status(g).Number, c.pages(g, 1), c.digest(g, 1, 3))
	}
}

func TestPagesGoOnlyToTheTarget(t *testing.T) {
	r := runningRig(t, 4, 4) // a group of one needs no help to start a move
	r.seat(2, false, 8, 9, 10, spareID)
	r.must(r.edit.Apply(directory.Plan{&directory.StartMove{Source: 1, Target: 2, Ranges: directory.Ranges{{Hi: 8}}}}))
	r.announce()
	r.settle()
	for id := range strangerID + 1 {
		r.tell(id, 1, &control.GetPage{Number: control.PageNumber(1, 1)})
		got := len(sentTo[*control.Page](r, id)) > 0
		r.expect(got == (id >= 8 && id <= spareID), "key %d gets the page: %t", id, got)
	}
}

func TestOnlyWantedPagesAreKept(t *testing.T) {
	wanted := &wantedPage{}
	c := pageCache{pages: map[wire.Digest]*wantedPage{sha256.Sum256([]byte("true")): wanted}}
	if !c.take([]byte("true"), 1) || c.take([]byte("false"), 1) || string(wanted.bytes) != "true" {
		t.Errorf("the cache has %q", wanted.bytes)
	}
}

func (r *rig) probe() *wire.Frame { return (&message.Probe{Nonce: 1}).Frame(r.Replica(1).Config) }

func TestCoordinatorPassesOnOnlyWhatItsClientSigned(t *testing.T) {
	r := runningRig(t, 4)
	read := (&message.Read{Keyspace: []byte("k"), Ops: [][]byte{{1}}}).Frame(r.Replica(1).Config)
	unsigned := control.NewForward(rigSigners[strangerID], keyOf(4), r.probe())
	unsigned.Client = keyOf(clientID)
	for name, x := range map[string]struct {
		from    int
		forward *control.Forward
	}{
		"":                    {clientID, control.NewForward(rigSigners[clientID], keyOf(4), r.probe())},
		"another sender":      {strangerID, control.NewForward(rigSigners[clientID], keyOf(4), r.probe())},
		"another coordinator": {clientID, control.NewForward(rigSigners[clientID], keyOf(5), r.probe())},
		"no signature":        {clientID, unsigned},
		"a node as client":    {5, control.NewForward(rigSigners[5], keyOf(4), r.probe())},
		"an unordered read":   {clientID, control.NewForward(rigSigners[clientID], keyOf(4), read)},
	} {
		r.tell(x.from, 2, x.forward)
		r.expect((len(sentTo[*control.Forward](r, 8)) > 0) == (name == ""), "%s: wrong decision", name)
	}
}

func TestMemberAnswersOnlyTheNamedCoordinator(t *testing.T) {
	for name, x := range map[string]struct{ from, coordinator, client int }{
		"":                        {8, 8, clientID},
		"another sender":          {9, 8, clientID},
		"a client as coordinator": {operatorID, operatorID, clientID},
		"an unknown client":       {8, 8, strangerID},
	} {
		r := runningRig(t, 4)
		r.tell(x.from, 1, control.NewForward(rigSigners[x.client], keyOf(x.coordinator), r.probe()))
		r.expect((len(sentTo[*control.SignedAnswer](r, x.coordinator)) > 0) == (name == ""), "%s: wrong decision", name)
	}
}

func TestCoordinatorReturnsOnlyAnswersOfNodesToItsCallers(t *testing.T) {
	r := runningRig(t, 4)
	r.tell(clientID, 2, control.NewForward(rigSigners[clientID], keyOf(4), r.probe()))
	for name, x := range map[string]struct{ from, member, client int }{
		"":               {8, 8, clientID},
		"another sender": {9, 8, clientID},
		"a stranger":     {strangerID, strangerID, clientID},
		"no question":    {8, 8, operatorID},
	} {
		r.tell(x.from, 2, control.SignAnswer(rigSigners[x.member], keyOf(x.client), wire.Digest{}, r.probe()))
		r.expect((len(sentTo[*control.SignedAnswer](r, x.client)) > 0) == (name == ""), "%s: wrong decision", name)
	}
}

func TestFramesCountAsTheirSenders(t *testing.T) {
	r := runningRig(t, 4, 4)
	r.deliver(clientID, r.probe())
	r.expect(slices.ContainsFunc(r.sent, func(x sentFrame) bool { return x.to == keyOf(clientID) }), "a client's probe was not answered to that client")
	r.expect(!r.tell(5, 1, &control.Relay{Request: r.probe().Raw()}), "a probe was relayed as a request")
	r.expect(!r.deliver(5, control.Packet{Body: &control.Hello{}}.Frame(wire.Digest{2})), "a message of another cluster was taken")

	request := r.clientRequest()
	for _, from := range []int{strangerID, clientID} {
		r.tell(from, 1, &control.Relay{Request: request.Raw()})
		r.settle()
		r.expect(r.replied() == (from == clientID), "key %d has relayed the client's request, and it is answered: %t", from, r.replied())
	}
}

func (r *rig) clientRequest() *wire.Frame {
	q := message.Request{Keyspace: []byte("k"), Number: 1}
	binary.BigEndian.PutUint64(q.Session[:], uint64(r.clock.wall))
	return message.NewRequest(r.keeper.Epoch.Config, rigSigners[clientID], q, [][]byte{{1}}).Frame()
}

func (r *rig) replied() bool {
	return slices.ContainsFunc(r.sent, func(x sentFrame) bool { return message.Kind(x.Kind) == message.KindReply })
}

func TestHostHearsOnlyOfSyncsThatHappened(t *testing.T) {
	r := runningRig(t, 4, 4)
	durable := rigDriver{r}.Append(leftRecord(2, 1)) // a record of another group
	r.deliver(clientID, r.clientRequest())
	r.stall()
	r.round(func() { r.Synced(durable) })
	r.stall()
	r.expect(!r.replied(), "D1: a request was answered before its records were durable")
	r.settle()
	r.expect(r.replied(), "the request was not answered")
}

func TestOnlyItsClientHearsThatARequestIsNotServed(t *testing.T) {
	r := runningRig(t, spareID)
	for _, from := range []int{4, clientID} {
		r.deliver(from, r.clientRequest())
		r.expect((len(sentTo[*control.Refusal](r, from)) > 0) == (from == clientID), "key %d: wrong decision", from)
	}
}

func TestControlTrafficIsLimitedByKey(t *testing.T) {
	r, f := runningRig(t, spareID), control.Packet{Body: &control.Hello{Version: 1}}.Frame(rigCluster)
	for range limitBytes / limitFloor {
		r.Receive(keyOf(clientID), f)
	}
	r.expect(!r.Receive(keyOf(clientID), f) && r.Receive(keyOf(4), f), "the limit does not apply to exactly the key that has reached it")
}

func TestRevokedKeyGetsNoProofFromALaggingGroup(t *testing.T) {
	r := runningRig(t, 4)
	r.must(r.edit.Run(&directory.RevokeClient{Key: keyOf(clientID)}))
	r.announce()
	r.tell(clientID, 1, &control.GetProof{Query: control.Query{Keyspace: []byte("k"), Principal: keyOf(clientID), Limits: r.source.Policy.Settings.Limits()}})
	answers := sentTo[*control.Proof](r, clientID)
	r.expect(len(answers) == 1 && answers[0].Status == control.ProofDenied, "answers %+v", answers)
}

func TestOnlyNodesAnnounceADirectory(t *testing.T) {
	for from, want := range map[int]bool{8: true, strangerID: true, clientID: false, operatorID: false, spareID: false} {
		r := newRig(t, 4)
		r.must(r.edit.Run(&directory.SetNodeState{Nodes: []int{spareID}, State: directory.Leaving}))
		r.restart(r.certify())
		r.tell(from, 0, &control.Hello{Version: 99}) // an unknown key may be that of a node in the newer version
		r.expect((len(sentTo[*control.GetDirectory](r, from)) > 0) == want, "key %d: want a download: %t", from, want)
	}
}

func TestOnlyItsSourceEndsADownload(t *testing.T) {
	r := runningRig(t, 4)
	r.tell(8, 0, &control.Hello{Version: 99})
	d := &r.follower.downloads.slots[0]
	for _, x := range []struct {
		from  int
		nonce uint64
		ends  bool
	}{{9, d.nonce, false}, {8, d.nonce + 1, false}, {8, d.nonce, true}} {
		r.deliver(x.from, control.Packet{Nonce: x.nonce, Body: &control.DirectoryPage{}}.Frame(rigCluster))
		r.expect(d.running() != x.ends, "%+v: wrong decision", x)
	}
}

func TestFormerKeyIsNoSignOfLife(t *testing.T) {
	r := runningRig(t, 0)
	next := r.source.Nodes[spareID].Identity
	next.Key = keyOf(strangerID)
	r.must(r.edit.Run(&directory.ReplaceNode{ID: spareID, With: next}))
	r.announce()
	for _, from := range []int{spareID, strangerID} {
		r.tell(from, 0, &control.Hello{})
		r.expect(r.prober.nodes[spareID].heard == (from == strangerID), "key %d: wrong decision", from)
	}
}

func TestOwnProbeIsNoSignOfLife(t *testing.T) {
	r := runningRig(t, 0)
	r.announce()
	for _, probe := range []bool{true, false} {
		r.tell(spareID, 0, &control.Hello{Probe: probe})
		r.expect(r.prober.nodes[spareID].heard != probe, "probe %v: wrong decision", probe)
	}
}

// Only its answers keep a node from being recorded as down.
func TestProbeIsAnsweredWithASignOfLife(t *testing.T) {
	r := runningRig(t, 0)
	r.announce()
	r.sent = nil
	r.tell(spareID, 0, &control.Hello{Version: r.dir.Version, Probe: true})
	r.expect(slices.ContainsFunc(sentTo[*control.Hello](r, spareID), func(m *control.Hello) bool { return !m.Probe }), "the probe has no answer")
}

func TestOnlyOperatorsSeeLostKeys(t *testing.T) {
	r := runningRig(t, 4)
	for id := range strangerID + 1 {
		r.expect(r.seesLostKeys(keyOf(id)) == (id == operatorID), "key %d: wrong decision", id)
	}
}

func TestRoundTripNeedsItsNonce(t *testing.T) {
	all := roundTrips{keyOf(1): {nonce: 5}, keyOf(2): {}}
	if all.answered(keyOf(1), 4, 9) || all.answered(keyOf(2), 0, 9) || all.answered(keyOf(3), 5, 9) || !all.answered(keyOf(1), 5, 9) {
		t.Error("a round trip was measured without its probe")
	}
	if got := groupRoundTrip([]message.Ticks{0, 2, 2, 40}, 2); got != 2 {
		t.Errorf("one slow member has raised the round trip to %d", got)
	}
}

package exec

import (
	"crypto/sha256"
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
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/merkle"
	"github.com/tagma-db/tagma/machine"
)

func TestStagingNeedsTheGrantOfItsRestoreAndKeyspace(t *testing.T) {
	l := newStaging(t)
	plan := merkle.List{{Name: []byte("space"), Digest: l.begin.Link}, {Name: []byte("space2"), Digest: l.begin.Link}}
	otherKeyspace, otherRestore := l.begin, l.begin
	otherKeyspace.Keyspace, otherKeyspace.Proof = plan[1].Name, plan.Prove(1) // the plan lists it, but the operators have not read the plan
	otherRestore.ID[0]++
	for _, op := range []control.Restore{otherKeyspace, otherRestore} {
		if r := l.step(l.operator, op, "not approved"); r.Stage != control.NeverRestored {
			t.Errorf("restore %s of %q has reached stage %d", op.ID, op.Keyspace, r.Stage)
		}
	}
	l.step(l.operator, l.begin, "")
}

func TestRestoreDeletesNothingThatTheMachineCannotLoad(t *testing.T) {
	l := newRestoring(t)
	l.Machine = struct{ machine.Machine }{l.Machine}
	l.step(l.operator, l.begin, "no machine.Restorer")
	l.require("key", "newer")
}

// Each change is valid alone. If the second replaced the first, both senders would be told of a success.
func TestOnlyOneChangeOfMembersInASlot(t *testing.T) {
	operator, first := directorytest.Signer(9), directorytest.NewGroup(wire.Digest{1}, 0).Epoch
	o := Options{Machine: counter{}, Verifier: auth.Ed25519{}, Sessions: testSessions, Founded: protocol.Oldest, Allowed: func(auth.PublicKey) bool { return true },
		Membership: placement.Rules{Operators: []auth.PublicKey{operator.Public()}}}
	l := &solo{Executor: New(o, &State{Rows: newEngine(t)}, *first), t: t, client: operator, wall: 1_000_000_000}
	var next []*placement.Configuration
	var ops [][]byte
	for seat := range 2 {
		next = append(next, first.Members.Replace(seat, placement.Node{Key: directorytest.Signer(10 + seat).Public()}))
		ops = append(ops, placement.Sign(first.Config.Cluster, next[seat], operator, nil))
	}
	reply := l.ask(message.NewRequest(first.Config, operator, message.Request{Session: sessionAt(l.wall, 1), Number: 1, Keyspace: pbft.ClusterKeyspace}, ops))
	results, err := message.DecodeResults(reply.Result, 2)
	if err != nil || placement.ParseResult(results[0]) != nil || !strings.Contains(string(results[1]), "at the same moment") {
		t.Fatalf("%v, and the results are %q: %v", reply.Status, results, err)
	}
	if l.state.Next != sha256.Sum256(next[0].Encode()) {
		t.Error("the epoch does not end with the first change")
	}
}

func TestRowsOfAnotherClusterNeedItsOperatorsApproval(t *testing.T) {
	operator := directorytest.Signer(9).Public()
	for want, signers := range map[error][]auth.PublicKey{nil: {operator}, directory.ErrUnapproved: nil} {
		old := directorytest.NewGroup(wire.Digest{1}, 0).Epoch
		f := &directory.Founding{Policy: directory.FirstPolicy(protocol.Newest), Operators: []directory.Operator{{Key: operator}}, Threshold: 1,
			Groups: []directory.FoundingGroup{{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Everything()}}, Signers: signers}
		for _, n := range old.Members.Nodes {
			f.Nodes = append(f.Nodes, directory.Identity{Node: n})
		}
		o := Options{Machine: counter{}, Verifier: auth.Ed25519{}, Sessions: testSessions, Founded: protocol.Newest, Founding: f}
		l := &solo{Executor: New(o, &State{Rows: newEngine(t)}, *old), t: t, wall: 1_000_000_000}
		l.batch()
		recovered := New(o, &State{Rows: l.state.Rows, Record: l.state.Record}, *directorytest.NewGroup(wire.Digest{2}, 0).Epoch)
		if recovered.Control(); !errors.Is(recovered.state.Err(), want) {
			t.Errorf("with %d signers: got %v, want %v", len(signers), recovered.state.Err(), want)
		}
	}
}

func TestUploadIsNotCheckedAfterItsGrantIsWithdrawn(t *testing.T) {
	l := newUploaded(t)
	l.grantStaging(directory.RestoreGrant{})
	if l.phases(directory.RestoreChecking) {
		t.Error("the check has passed")
	}
	l.require("key", "newer")
}

func TestOnlyClientsAndOperatorsListKeyspaces(t *testing.T) {
	l := newRestoring(t)
	for asker, want := range map[auth.PublicKey]bool{l.client.Public(): true, l.operator.Public(): true, directorytest.Signer(1).Public(): false} {
		if page, _ := l.reads().ListKeyspaces(asker, wire.Digest{}); (page != nil) != want {
			t.Errorf("key %.8s gets the page %q", asker, page)
		}
	}
}

// Denied is final, and the other members may be past an upgrade and have added the client.
func TestStrangerIsDeniedOnlyByAGroupThatCannotUpgrade(t *testing.T) {
	for upgradable, want := range map[bool]message.ReplyStatus{true: message.Refused, false: message.Denied} {
		l, listed := newSoloAt(t, counter{}, protocol.Oldest), false
		l.Allowed = func(auth.PublicKey) bool { return listed }
		if !upgradable {
			l.Founding = nil
		}
		if r := l.ask(l.request(1, 1, "a")); r.Status != want || len(r.Result) > 0 {
			t.Errorf("upgradable: %t, and the answer is %v %q", upgradable, r.Status, r.Result)
		}
		listed = true
		l.done(l.request(1, 1, "b"), "b") // neither the row nor the number was used
	}
}

func TestOnlyKnownKeysUseTheClusterKeyspace(t *testing.T) {
	l, stranger := newSolo(t, counter{}), directorytest.Signer(7)
	for key, want := range map[auth.PublicKey]control.Reason{
		l.client.Public(): control.Allowed, l.epoch.Config.Members[0]: control.Allowed, stranger.Public(): control.Denied,
	} {
		if got := l.FenceRead(key, pbft.ClusterKeyspace); got != want {
			t.Errorf("a read of key %.8s: got %v, want %v", key, got, want)
		}
	}
	q := message.NewRequest(l.epoch.Config, stranger, message.Request{Session: sessionAt(l.wall, 1), Number: 1, Keyspace: pbft.ClusterKeyspace},
		[][]byte{control.EncodeOp(l.epoch.Config.Group, &control.GetPolicy{})})
	if r := l.ask(q); r.Status != message.Refused || r.Reason != control.Denied || len(r.Result) > 0 {
		t.Errorf("the stranger's request: %v, %v, %q", r.Status, r.Reason, r.Result)
	}
}

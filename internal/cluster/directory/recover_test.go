package directory_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// lostTwo is the recovery of the fixture's group 1 after the loss of nodes 3 and 4.
func lostTwo() *directory.Recover {
	return &directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: []int{1, 2}, Members: []int{1, 2, 0, 5}}},
		Concessions: directory.Concessions{Destroyed: []int{3, 4}}}
}

func newestFixture(t *testing.T) *fixture { return fixtureOfProtocol(t, protocol.Newest) }

func fixtureOfProtocol(t *testing.T, version int) *fixture {
	f := newFixture(t)
	f.founding.Policy = directory.FirstPolicy(version)
	f.store = directory.Memory{}
	f.Directory, f.source = directory.Edit(f.store, now), f.newCopy()
	f.Found(f.founding, f.founding.FirstEpoch(), nil)
	f.publish()
	return f
}

// attestation is what a correct member would state now.
func (f *fixture) attestation() *directory.Attestation {
	f.publish()
	s := f.source.Snapshot
	g := s.Group(1)
	a := &directory.Attestation{Group: 1, Basis: s.Recovery(1).BasisWith(g, s.Policy, s.Forfeits), Base: message.Checkpoint{Seq: 1}}
	for _, id := range s.Recovery(1).Survivors {
		a.Fences = append(a.Fences, directory.Signature{Key: key(id), Bytes: signer(id).Sign(directory.FenceStatement(1, g.Successor, g.Origin))})
	}
	return a
}

func (f *fixture) attest(number int, a *directory.Attestation) func() error {
	return func() error { return f.Attest(key(number), a, auth.Ed25519{}) }
}

func TestRecoverRefusesUnsafeTerms(t *testing.T) {
	old := newFixture(t)
	old.refuses("needs protocol version 3", func() error { return old.Run(lostTwo()) })
	f := newestFixture(t)
	for reason, edit := range map[string]func(*directory.Recover){
		"names no group":            func(x *directory.Recover) { x.Groups = nil },
		"do not ascend":             func(x *directory.Recover) { x.Groups = append(x.Groups, x.Groups[0]) },
		"keeps the directory":       func(x *directory.Recover) { x.Groups[0].Group = 0 },
		"there is no group 9":       func(x *directory.Recover) { x.Groups[0].Group = 9 },
		"there is no node 9":        func(x *directory.Recover) { x.Destroyed = []int{3, 4, 9} },
		"could still form a quorum": func(x *directory.Recover) { x.Destroyed = nil },
		"node 0 is not a survivor":  func(x *directory.Recover) { x.Groups[0].Survivors = []int{0, 1} },
		"node 1 is not a survivor":  func(x *directory.Recover) { x.Groups[0].Survivors = []int{1, 1} },
		"node 3 is not a survivor":  func(x *directory.Recover) { x.Groups[0].Survivors = []int{1, 3} },
		"3 are not destroyed":       func(x *directory.Recover) { x.Groups[0].Members = []int{1, 2, 3, 4} },
		"needs 4 members":           func(x *directory.Recover) { x.Groups[0].Members = []int{0, 1, 2} },
		"node 9 cannot join":        func(x *directory.Recover) { x.Groups[0].Members = []int{0, 1, 2, 9} },
	} {
		x := lostTwo()
		edit(x)
		f.refuses(reason, func() error { return f.Run(x) })
	}
}

func TestSuccessorNeedsEqualAttestationsOfItsMembers(t *testing.T) {
	f, x := newestFixture(t), lostTwo()
	x.Groups[0].Members = []int{1, 2, 0, 4}
	f.must(f.Run(x))
	if !f.Group(1).Condemned() || f.Node(3).State != directory.Evicted {
		t.Fatalf("group 1 is condemned: %t; node 3 is %s", f.Group(1).Condemned(), f.Node(3).State)
	}
	a := f.attestation()
	edited := func(edit func(*directory.Attestation)) *directory.Attestation {
		other := *a
		edit(&other)
		return &other
	}
	for _, outsider := range []int{5, 4, operatorA, stranger} { // node 4 has a seat, but is destroyed
		f.refuses("does not rebuild", f.attest(outsider, a))
	}
	f.refuses("not being recovered", f.attest(1, edited(func(a *directory.Attestation) { a.Group = 0 })))
	f.refuses("may be lost", f.attest(1, edited(func(a *directory.Attestation) { a.Lossy = true })))
	f.refuses("certified copy", f.attest(1, edited(func(a *directory.Attestation) { a.Empty = directory.Everything() })))
	f.refuses("could still form a quorum", f.attest(1, edited(func(a *directory.Attestation) { a.Fences = nil })))

	forged := edited(func(a *directory.Attestation) { a.Base.Root[0]++ })
	for _, vote := range []func() error{f.attest(2, forged), f.attest(2, forged), f.attest(1, a), f.attest(1, a), f.attest(2, a)} {
		if f.must(vote()); f.Group(1) == nil {
			t.Fatal("one member has decided the state")
		}
	}
	f.must(f.Run(&directory.Configure{Name: "max-txn-ops", Value: "7"}))
	f.refuses("earlier directory", f.attest(0, a))
	a = f.attestation()
	if f.must(f.attest(0, a)()); f.Group(1) == nil {
		t.Fatal("a vote for an earlier policy has counted")
	}
	f.must(f.Run(x))
	f.refuses("earlier directory", f.attest(1, a))

	a = f.attestation()
	f.must(f.attest(2, a)())
	f.must(f.attest(0, edited(func(a *directory.Attestation) { a.Fences = a.Fences[:1] }))())
	f.publish()
	if s := f.source.Snapshot; s.Group(1) != nil || len(s.Recoveries) > 0 || s.Group(2).Origin.Base != a.Base || !slices.Equal(s.Group(2).Seats.Nodes, x.Groups[0].Members) {
		t.Errorf("after two equal attestations, the groups are %v and the recoveries %v", s.Groups, s.Recoveries)
	}
}

// Protocol 3 does not retire the key of a destroyed node.
func TestDestroyedMemberCannotAttestInProtocol3(t *testing.T) {
	f, x := fixtureOfProtocol(t, protocol.V3), lostTwo()
	x.Groups[0].Members = []int{1, 2, 0, 4}
	f.must(f.Run(x))
	f.refuses("does not rebuild", f.attest(4, f.attestation()))
}

func TestSuccessorNeedsEqualVotesOfTheLastBasisOnly(t *testing.T) {
	f := newestFixture(t)
	f.must(f.Run(lostTwo()))
	f.must(f.attest(1, f.attestation())())
	f.must(f.Run(&directory.Configure{Name: "max-txn-ops", Value: "7"}))
	a := f.attestation()
	f.must(f.attest(1, a)())
	if f.must(f.attest(2, a)()); f.Group(1) != nil {
		t.Error("a member cannot vote again after the policy has changed")
	}
}

func TestRefoundEndsARecovery(t *testing.T) {
	f, x := newestFixture(t), lostTwo()
	x.AcceptLoss, x.AcceptEmpty = true, true
	if text := x.String(); !strings.Contains(text, "[3 4]") || !strings.Contains(text, "LOST") || !strings.Contains(text, "EMPTY") {
		t.Errorf("signers read: %s", text)
	}
	f.must(f.Run(x))
	a := f.attestation()
	f.must(f.Run(&directory.Refound{Group: 1, Successor: 2, Nodes: []int{0, 1, 2, 5}, Base: a.Base, Fences: a.Fences, Destroyed: x.Destroyed}))
	f.refuses("not being recovered", f.attest(1, a))
}

func TestDestroyedKeyStaysOut(t *testing.T) {
	f := newestFixture(t)
	f.must(f.Run(lostTwo()))
	f.must(f.Run(lostTwo())) // new terms declare it again
	f.SetHealth(3, directory.Up)
	if n := f.Node(3); n.State != directory.Evicted || n.DownSince == 0 || !f.Key(key(3)).Retired || len(n.Former) != 1 {
		t.Errorf("after it has answered, the destroyed node is %+v, and its key %+v", n, f.Key(key(3)))
	}
	f.refuses("declared destroyed", func() error { return f.Run(&directory.SetNodeState{Nodes: []int{3}, State: directory.Active}) })
	f.refuses("declared destroyed", func() error { return f.Run(&directory.ReplaceNode{ID: 3, With: f.Node(3).Identity}) })
	rotation := directory.NewRenewal(wire.Digest{}, signer(3), signer(40))
	f.refuses("not the current key", func() error { return f.Renew(wire.Digest{}, &rotation, auth.Ed25519{}) })

	f.must(f.Run(&directory.ReplaceNode{ID: 3, With: identity(40)}))
	if f.SetHealth(3, directory.Up); f.Node(3).State != directory.Active || f.Node(3).Destroyed() {
		t.Errorf("with a new key, the node is %+v", f.Node(3))
	}
	for version, want := range map[int]bool{protocol.V3: false, protocol.Newest: true} {
		if s, x := withCondemnedGroup(t, version); preview(t, s, x).Node(4).Destroyed() != want {
			t.Errorf("under protocol %d, a Refound retires the key: %t", version, !want)
		}
	}
}

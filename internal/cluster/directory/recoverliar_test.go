package directory_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// twoPrepares is the proof that the key of a number has equivocated in a cluster.
func twoPrepares(cluster wire.Digest, number int) *directory.LieProof {
	e := &message.Evidence{Charge: message.ChargeEquivocation, Culprit: 1}
	for digest := range byte(2) {
		header := wire.Header{Kind: uint8(message.KindPrepare), Cluster: cluster, Group: 1, Author: 1}
		e.Frames = append(e.Frames, wire.EncodeSigned(header, append(bytes.Repeat([]byte{1}, 47), digest), signer(number).Sign))
	}
	p := &directory.LieProof{Evidence: e}
	p.Members = append(p.Members, key(50), key(number), key(51), key(52))
	return p
}

func TestConvictedNodeGetsNoSeatInARecoveredGroup(t *testing.T) {
	f, x := newestFixture(t), lostTwo()
	f.must(f.Convict(twoPrepares(clusterID, 1)))
	f.refuses("convicted", func() error { return f.Run(x) })
	f.must(f.Convict(twoPrepares(clusterID, 4)))
	x.Groups[0].Members = []int{2, 0, 5, 4} // not even the seat that a destroyed node may keep
	f.refuses("cannot join", func() error { return f.Run(x) })

	f, x = newestFixture(t), lostTwo()
	f.must(f.Run(x))
	before := f.attestation()
	f.must(f.Convict(twoPrepares(clusterID, 1)))
	f.refuses("earlier directory", f.attest(2, before)) // it has counted that survivor's log
	a := f.attestation()
	f.must(f.attest(2, a)())
	if err := f.attest(0, a)(); err == nil || f.Group(1) == nil {
		t.Errorf("a group was founded with a member that was convicted meanwhile: %v", err)
	}
	f.refuses("convicted", func() error {
		return f.Run(&directory.Refound{Group: 1, Successor: 2, Nodes: []int{0, 1, 2, 5}, Base: a.Base, Fences: a.Fences, Destroyed: x.Destroyed})
	})
}

func TestConvictionOutlastsTheRecoveryOfAGroup(t *testing.T) {
	f, x, proof := newestFixture(t), lostTwo(), twoPrepares(clusterID, 1)
	f.must(f.Run(&directory.AddNodes{Nodes: []directory.Identity{identity(6)}}))
	f.must(f.Convict(proof))
	x.Groups[0].Members = []int{2, 0, 5, 6}
	f.must(f.Run(x))
	a := f.attestation()
	f.must(errors.Join(f.attest(2, a)(), f.attest(0, a)()))
	if f.Group(1) != nil || !f.Convicted(1) || f.ProofOf(1) == nil {
		t.Errorf("after the recovery, group 1 is %v, and the conviction %+v", f.Group(1), f.Conviction(1))
	}
	f.refuses("already convicted", func() error { return f.Convict(proof) })
}

func TestSuccessorKeepsConvictionsAndBlamesNoNodeOfItsOwn(t *testing.T) {
	f := newestFixture(t)
	proofs := []*directory.LieProof{twoPrepares(clusterID, 1), twoPrepares(clusterID, 2), twoPrepares(clusterID, 3)}
	for _, p := range proofs {
		f.must(f.Convict(p))
	}
	f.must(f.Run(&directory.ReplaceNode{ID: 1, With: identity(40)}))
	f.must(f.Run(&directory.SetAddresses{Nodes: []directory.NodeAddress{{Node: 3, Address: identity(30).Address}}}))
	f.must(f.Run(&directory.Configure{Name: directory.RemoveLiarsName, Value: "off"}))
	next := f.successor(protocol.Newest, 0, 4, 5, 30, 8)
	for _, c := range []*fixture{next, next.successor(protocol.V2, 0, 1, 2, 3, 4)} {
		s, endings := c.source.Snapshot, []directory.Ending{}
		for i, x := range s.Convictions() {
			if endings = append(endings, x.Ending); x.Node != directory.FormerNode || x.Key != key(i+1) || x.Proof != proofs[i].Digest() || x.Cluster != clusterID {
				t.Errorf("the record is %+v", x)
			}
			c.refuses("relies on a key", func() error { return c.Convict(proofs[i]) })
		}
		if !slices.Equal(endings, []directory.Ending{directory.EndedByReplacement, directory.EndedByRemoval, directory.EndedByPardon}) || s.Removals.Enabled ||
			slices.ContainsFunc(s.Nodes, func(n *directory.Node) bool { return s.Convicted(n.ID) }) {
			t.Errorf("the convictions have ended as %v, with %+v", endings, s.Removals)
		}
	}
	if _, err := next.source.Consider(twoPrepares(wire.Digest{2}, 101)); err == nil {
		t.Error("a lie in another cluster counts against a node of this one")
	}
	if _, err := next.source.Consider(twoPrepares(clusterID, 101)); err != nil {
		t.Errorf("a lie in this cluster does not count: %v", err)
	}
}

// A diverged checkpoint forfeits only the seat in its own group.
func TestBasisCoversAConvictionInTheRecoveredGroup(t *testing.T) {
	r, g, policy := &directory.Recovery{}, &directory.Group{ID: 1}, &directory.Policy{}
	r.Survivors = []int{1, 2}
	for lied := range uint64(3) {
		basis := r.BasisWith(g, policy, func(node int, group uint64) bool { return node == 2 && group == lied })
		if changed := basis != r.Basis(g, policy); changed != (lied == g.ID) {
			t.Errorf("after a lie in group %d, the basis has changed: %t", lied, changed)
		}
	}
}

package multihost

import (
	"crypto/sha256"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Members state only the digest of a long value. One of them must submit the value once they agree.
func TestGroupAdoptsALongPolicy(t *testing.T) {
	g, x := newNoticeGroup(t), &directory.PutClients{}
	for i := range byte(shortValue/len(auth.PublicKey{}) + 1) {
		x.Keys = append(x.Keys, directory.NamedKey{Key: sha256.Sum256([]byte{i})})
	}
	for _, r := range g.members {
		r.must(r.edit.Run(x))
		r.announce()
	}
	g.run(second)
	for _, r := range g.members {
		got := r.Replica(1).Host.Plane().State().Policy
		r.expect(got.Client(x.Keys[0].Key) != nil, "node %d has policy %d, and the directory %d", r.id, got.Number, r.dir.Policy.Number)
	}
}

// Every group of the cluster pays for each slot that a new policy takes.
func TestGroupAdoptsAPolicyInOneSlot(t *testing.T) {
	g := newNoticeGroup(t)
	plane := g.Replica(1).Host.Plane()
	before := plane.Env().Seq
	for _, r := range g.members {
		r.must(r.edit.Run(&directory.PutClient{Client: directory.Client{Key: keyOf(strangerID), Name: "new"}}))
		r.announce()
	}
	g.run(second)
	g.expect(plane.State().Policy.Client(keyOf(strangerID)) != nil, "the group has the old policy")
	g.expect(plane.Env().Seq == before+1, "the policy has taken %d slots", plane.Env().Seq-before)
}

// One node is the only member of both groups.
func TestTargetOfAMoveImportsItsPages(t *testing.T) {
	f := rigFounding(4)
	f.Groups[2].Nodes = []int{4}
	r := foundedRig(t, 4, f)
	r.restart(r.source.Export())
	r.settle()
	r.must(r.edit.Apply(directory.Plan{&directory.StartMove{Source: 1, Target: 2, Ranges: directory.Ranges{{Hi: 8}}}}))
	r.announce()
	for range 10 {
		r.settle()
	}
	s := r.Replica(2).Host.Plane().State()
	r.expect(s.Progress().Pages > 0, "I9: the target is in phase %v, and has imported no page", s.Status.Phase)
}

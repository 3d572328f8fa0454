package directory_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

func TestProposalChecks(t *testing.T) {
	f, resize := newFixture(t), &directory.Resize{Size: 5}
	resign := func(p *directory.Proposal) {
		p.Sign(signer(operatorA))
		p.Sign(signer(operatorB))
	}
	for _, x := range []struct {
		reason string
		edit   func(*directory.Proposal)
	}{
		{"0 of the 2", func(p *directory.Proposal) { p.Signatures = nil }},
		{"1 of the 2", func(p *directory.Proposal) { p.Signatures = p.Signatures[:1] }},
		{"twice", func(p *directory.Proposal) { p.Signatures[1] = p.Signatures[0] }},
		{"not an operator", func(p *directory.Proposal) { p.Signatures = p.Signatures[:1]; p.Sign(signer(0)) }},
		{"expired", func(p *directory.Proposal) { p.Expires--; resign(p) }},
		{"is for cluster", func(p *directory.Proposal) { p.Cluster[0]++; resign(p) }},
		{"does not match", func(p *directory.Proposal) { p.Cluster[0]++; resign(p); p.Cluster = clusterID }},
		{"does not match", func(p *directory.Proposal) { p.Expires++ }},
		{"does not match", func(p *directory.Proposal) { p.Command = &directory.Resize{Size: 1} }},
		{"does not match", func(p *directory.Proposal) { p.Signatures[0].Bytes = nil }},
	} {
		p := f.propose(resize, operatorA, operatorB)
		x.edit(p)
		f.refuses(x.reason, f.submit(p))
	}
	p := f.propose(resize, operatorA, operatorC)
	if f.must(f.submit(p)()); f.Head().GroupSize != 5 {
		t.Error("the command did not run")
	}
	f.refuses("already submitted", f.submit(p))
	f.must(f.submit(f.propose(&directory.ChangeOperators{Remove: f.Head().Operators[:1], Threshold: 2}, operatorB, operatorC))())
	f.refuses("outdated", f.submit(p))
	f.refuses("not an operator", f.submit(f.propose(resize, operatorA, operatorB)))
}

func TestRefusedProposalIsUsedUp(t *testing.T) {
	f := newFixture(t)
	p := f.propose(&directory.Resize{Size: 7}, operatorA, operatorB)
	if f.submit(p)() == nil || f.Head().GroupSize != 4 {
		t.Fatal("six nodes were enough for groups of seven")
	}
	f.must(f.Run(&directory.AddNodes{Nodes: []directory.Identity{identity(6)}, Eligible: true}))
	f.refuses("already submitted", f.submit(p))
}

func TestRefusedCommandsChangeNothing(t *testing.T) {
	f := newFixture(t)
	f.must(f.Run(&directory.PutClient{Client: directory.Client{Key: key(stranger)}}))
	f.must(f.Run(&directory.RevokeClient{Key: key(stranger)}))
	f.must(f.Apply(directory.Plan{&directory.MergeGroup{Group: 1}}))
	for reason, command := range map[string]directory.Command{
		"already registered": &directory.AddNodes{Nodes: []directory.Identity{identity(6), identity(operatorA)}},
		"small order":        &directory.AddNodes{Nodes: []directory.Identity{{}}},
		"retired":            &directory.ReplaceNode{ID: 1, With: identity(stranger)},
		"no node -1":         &directory.SetNodeState{Nodes: []int{0, -1}, State: directory.Leaving},
		"too few nodes":      &directory.SetNodeState{Nodes: []int{0, 1, 5}, State: directory.Draining},
		"replicas, not 0":    &directory.Resize{},
		"no group 9":         &directory.MoveKeyspace{Keyspace: []byte("a"), Target: 9},
		"being merged":       &directory.MoveKeyspace{Keyspace: []byte("a"), Target: 1},
		"confined":           &directory.PutClient{Client: directory.Client{Key: key(7), Rights: directory.Backup, Keyspaces: []string{"a"}}},
		"threshold":          &directory.ChangeOperators{Remove: f.Head().Operators[:2], Threshold: 2},
		"whole number":       &directory.Configure{Name: "evict-after", Value: "9223372036854775807h"},
	} {
		f.refuses(reason, func() error { return f.Run(command) })
	}
}

func TestChangeNeedsThresholdOne(t *testing.T) {
	f := newFixture(t)
	change := &placement.Change{Next: f.Group(0).Seats.Members.Replace(1, identity(7).Node), By: key(operatorA)}
	f.refuses("signatures of 2 operators", func() error { return f.Change(change) })
	f.must(f.Run(&directory.ChangeOperators{Threshold: 1}))
	f.must(f.Change(change))
	for group := range uint64(2) {
		if step := f.Group(group).Orders.Step; step.Next.Of(key(7)) < 0 || !step.Urgent || !f.Key(key(1)).Retired {
			t.Errorf("group %d has step %+v", group, step)
		}
	}
}

func TestKeyRotation(t *testing.T) {
	f := newFixture(t)
	renew := func(cluster wire.Digest, old, next int) func() error {
		r := directory.NewRenewal(cluster, signer(old), signer(next))
		return func() error { return f.Renew(clusterID, &r, auth.Ed25519{}) }
	}
	f.refuses("both keys", renew(wire.Digest{2}, 5, 6))
	f.refuses("not the current key", renew(clusterID, operatorA, 6))
	for old := 5; old < 9; old++ {
		f.must(renew(clusterID, old, old+1)())
	}
	f.refuses("not the current key", renew(clusterID, 5, 10))
	f.refuses("recently", renew(clusterID, 9, 10))
	f.advanceTo(now + 3_600_000)
	f.refuses("retired", renew(clusterID, 9, 5))
	f.must(renew(clusterID, 9, 10)())

	f.must(renew(clusterID, 4, 11)())
	f.refuses("group 1 is changing its members", renew(clusterID, 3, 12))
	f.SetHealth(3, directory.Down)
	f.must(renew(clusterID, 3, 12)())
}

// After a recovery a name has two keys, and the signer must see that only one of them is revoked.
// The first sentence is as released, because rules over the audit log may match it.
func TestRevocationSaysThatItEndsOneKey(t *testing.T) {
	x := &directory.RevokeClient{Key: key(stranger), Name: "scheduled"}
	if got, want := x.String(), `Revoke client "scheduled", with key `+x.Key.String()+", for good. Any other key of that name needs a revocation of its own."; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

package directory_test

import (
	"math/bits"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// sizedFixture has group 0 on the first n nodes, and group 1 on the next n.
func sizedFixture(t *testing.T, version, n int) (f *fixture, first, second []int) {
	f = newFixture(t)
	f.founding.Policy, f.founding.Nodes = directory.FirstPolicy(version), nil
	for id := range n {
		first, second = append(first, id), append(second, n+id)
	}
	for id := range 2 * n {
		f.founding.Nodes = append(f.founding.Nodes, identity(id))
	}
	f.founding.Groups[0].Nodes, f.founding.Groups[1].Nodes = first, second
	f.store = directory.Memory{}
	f.Directory, f.source = directory.Edit(f.store, now), f.newCopy()
	f.Found(f.founding, f.founding.FirstEpoch(), nil)
	f.publish()
	return f, first, second
}

// Two members of six can be one zone. Protocol 5 is frozen at f+1.
func TestSuccessorOutlivesAZone(t *testing.T) {
	for version, needed := range map[int]map[int]int{protocol.V5: {4: 2, 5: 2, 6: 2, 7: 3, 8: 3, 9: 3, 10: 4}, protocol.V6: {4: 2, 5: 2, 6: 3, 7: 3, 8: 3, 9: 4, 10: 4}} {
		for n, want := range needed {
			f, members, old := sizedFixture(t, version, n)
			f.must(f.Run(&directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: old[:n/2], Members: members}}, Concessions: directory.Concessions{Destroyed: old[n/2:]}}))
			a, votes := f.attestation(), 0
			for ; f.Group(1) != nil; votes++ {
				f.must(f.attest(members[votes], a)())
			}
			if size := quorum.Size(n); votes != want || votes > size.Quorum()-size.F() {
				t.Errorf("under protocol %d, a group of %d is founded by %d members, want %d", version, n, votes, want)
			}
		}
	}
}

func TestGroupIsFencedExactlyIfLiarsCannotCompleteAQuorum(t *testing.T) {
	for n := 4; n <= 10; n++ {
		f, _, members := sizedFixture(t, protocol.Newest, n)
		g, size := f.Group(1), quorum.Size(n)
		for set := range uint(1) << n {
			stopped := slices.DeleteFunc(slices.Clone(members), func(id int) bool { return set&(1<<(id-n)) == 0 })
			voting := n - bits.OnesCount(set) + min(size.F(), len(stopped)) // liars break their promise
			if g.FencedBy(stopped) != (voting < size.Quorum()) {
				t.Fatalf("of %d members, %v stop and %d can still vote", n, stopped, voting)
			}
		}
	}
}

package directory_test

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestSpellingsOfAHost(t *testing.T) {
	for address, want := range map[string]string{
		"db.example:7400": "db.example", "DB.Example.:1": "db.example", "[db.example]:1": "db.example", "db.example": "db.example",
		"[FE80::1]:7400": "fe80::1", "127.0.0.2:1": "127.0.0.2", "É:1": "É", ":1": "", "": "",
	} {
		if got := directory.Host(address); got != want {
			t.Errorf("the host of %q is %q, want %q", address, got, want)
		}
	}
}

// onHosts returns a cluster with a letter for the host of each node.
func onHosts(t *testing.T, version int, hosts string) *fixture {
	return newFixture(t).foundWith(func(f *directory.Founding) {
		f.Policy = directory.FirstPolicy(version)
		for id := range f.Nodes {
			f.Nodes[id].Address = fmt.Sprintf("%c:%d", hosts[id], 7400+id)
		}
	})
}

func TestOnlyOperatorsChangeAHost(t *testing.T) {
	for _, x := range []struct {
		name, hosts, address string
		moves                bool
	}{
		{"a new host", "aabcdd", "z:1", true},
		{"the host of another node", "aabcdd", "b:1", true},
		{"no host", "aabcdd", ":1", true},
		{"the last host that is needed", "aabbcc", "z:1", true},
		{"away from a host that is needed", "abbccd", "b:1", true},
		{"another port and spelling", "aabcdd", "A.:1", false},
		{"one host", "aaaaaa", "z:1", false},
		{"three hosts before and after", "abbbcc", "z:1", false},
	} {
		for _, version := range []int{protocol.V7, protocol.V8} {
			t.Run(fmt.Sprint(x.name, " in protocol ", version), func(t *testing.T) {
				f, rotation := onHosts(t, version, x.hosts), &directory.Rotation{Old: key(0), New: key(20), Address: x.address}
				if got := f.source.MovesHost(0, rotation); got != x.moves {
					t.Errorf("members withhold their statements: %t", got)
				}
				if !x.moves || version == protocol.V7 {
					f.must(f.Rotate(rotation))
					return
				}
				moved := placement.Node{Key: key(20), Address: x.address}
				f.refuses("only operators can move node 0", func() error { return f.Rotate(rotation) })
				f.refuses("only operators can move node 0", func() error {
					return f.Change(&placement.Change{Next: f.Group(0).Seats.Members.Replace(0, moved), By: key(0), Owner: key(20)})
				})
				f.must(f.Run(&directory.ReplaceNode{ID: 0, With: directory.Identity{Node: moved}}))
			})
		}
	}
}

func TestHostCountsUntilItsNodesAreDrained(t *testing.T) {
	f, rotation := onHosts(t, protocol.V8, "aaaabc"), &directory.Rotation{Old: key(0), New: key(20), Address: "z:1"}
	f.SetHealth(5, directory.Down)
	f.advanceTo(now + f.Policy().Settings.EvictAfter)
	if f.SetHealth(5, directory.Evict); f.Node(5).State != directory.Evicted {
		t.Fatalf("node 5 is %v", f.Node(5).State)
	}
	f.refuses("only operators", func() error { return f.Rotate(rotation) })
	f.must(f.Run(&directory.SetNodeState{Nodes: []int{5}, State: directory.Draining}))
	f.must(f.Rotate(rotation))
}

// Nodes 4 and 5 are to succeed nodes 3 and 2 on their hosts, in that order, but node 2 is down.
func TestFailedMemberIsSucceededFromAHostThatHasRoom(t *testing.T) {
	for version, want := range map[int]string{protocol.V7: "[0 1 4 3]", protocol.V8: "[0 1 5 3]"} {
		f := onHosts(t, version, "abcddc")
		f.SetHealth(2, directory.Down)
		f.must(f.Apply(directory.Plan{&directory.SetMembers{Nodes: []int{0, 1, 4, 5}}}))
		if got := fmt.Sprint(f.Group(0).Orders.Step.Next.Nodes); got != want {
			t.Errorf("protocol %d: the step leads to %v, want %v", version, got, want)
		}
	}
}

func TestSuccessorSparesAHostOnlyIfNoZoneOrOrganisationSuffers(t *testing.T) {
	for name, label := range map[string]func(*directory.Identity){
		"zone":         func(n *directory.Identity) { n.Zone = "shared" },
		"organisation": func(n *directory.Identity) { n.Organisation = "shared" },
	} {
		f := newFixture(t).foundWith(func(f *directory.Founding) {
			f.Policy = directory.FirstPolicy(protocol.Newest)
			for id := range f.Nodes {
				f.Nodes[id].Address = fmt.Sprintf("%c:%d", "abcddc"[id], 7400+id)
				f.Nodes[id].Zone, f.Nodes[id].Organisation = "", ""
			}
			label(&f.Nodes[0])
			label(&f.Nodes[5])
		})
		f.SetHealth(2, directory.Down)
		f.must(f.Apply(directory.Plan{&directory.SetMembers{Nodes: []int{0, 1, 4, 5}}}))
		if got := fmt.Sprint(f.Group(0).Orders.Step.Next.Nodes); got != "[0 1 4 3]" {
			t.Errorf("nodes 0 and 5 share their %s, and the step leads to %v", name, got)
		}
	}
}

func TestOneHostCountsOnceInTheLimitOnEvictions(t *testing.T) {
	for name, x := range map[string]struct {
		version int
		hosts   string
		down    []int
		want    directory.NodeState
	}{
		"half of the nodes":  {protocol.V8, "abcdaa", []int{0, 4, 5}, directory.Evicted},
		"before protocol 8":  {protocol.V7, "abcdaa", []int{0, 4, 5}, directory.Active},
		"too few hosts":      {protocol.V8, "abccaa", []int{0, 4, 5}, directory.Active},
		"three hosts":        {protocol.V8, "abcdef", []int{0, 4, 5}, directory.Active},
		"two on other hosts": {protocol.V8, "abcdea", []int{0, 3, 4, 5}, directory.Active},
	} {
		f := onHosts(t, x.version, x.hosts)
		for _, id := range x.down {
			f.SetHealth(id, directory.Down)
		}
		f.advanceTo(now + f.Policy().Settings.EvictAfter)
		if f.SetHealth(5, directory.Evict); f.Node(5).State != x.want {
			t.Errorf("%s: node 5 is %v", name, f.Node(5).State)
		}
	}
}

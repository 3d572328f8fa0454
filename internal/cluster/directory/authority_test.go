package directory_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

func TestWhoMayBackUp(t *testing.T) {
	p := directory.Policy{Operators: []auth.PublicKey{key(operatorA)}}
	p.Put(directory.Client{Key: key(1), Rights: directory.Backup})
	p.Put(directory.Client{Key: key(2), Rights: directory.FounderRights | directory.Delegate})
	for threshold, want := range map[int][]int{1: {1, operatorA}, 2: {1}} {
		for _, number := range []int{1, 2, operatorA, stranger} {
			if p.Threshold = threshold; p.MayBackUp(key(number)) != slices.Contains(want, number) {
				t.Errorf("threshold %d: wrong answer for key %d", threshold, number)
			}
		}
	}
	f := newFixture(t)
	if f.Hold(1 << 40); f.Head().HoldUntil != now+directory.MaxHold {
		t.Errorf("one request holds off moves until %d", f.Head().HoldUntil)
	}
}

func TestRightsEndAtTheirKeyspaces(t *testing.T) {
	x := &directory.Client{Keyspaces: []string{"a", "b*"}}
	for name, want := range map[string]bool{"a": true, "aa": false, "bb": true, "c": false} {
		if x.May([]byte(name), 0) != want || x.May([]byte(name), directory.Write) {
			t.Errorf("keyspace %s: want reading %t, and no writing", name, want)
		}
	}
}

func TestCommandsCheckKeysAndNames(t *testing.T) {
	f := newFixture(t)
	f.must(f.Run(&directory.PutClient{Client: directory.Client{Key: key(20), Name: "web"}}))
	f.must(f.Run(&directory.ChangeOperators{Remove: f.Head().Operators[:1], Threshold: 1}))
	f.must(f.Run(&directory.SetNodeState{Nodes: []int{5}, State: directory.Leaving}))
	if p := f.Policy(); p.Threshold != 1 || !slices.Equal(p.Operators, []auth.PublicKey{key(operatorB), key(operatorC)}) {
		t.Errorf("other groups see threshold %d and the operators %v", p.Threshold, p.Operators)
	}
	client := func(number int, name string) directory.Command {
		return &directory.PutClient{Client: directory.Client{Key: key(number), Name: name}}
	}
	for _, x := range []struct {
		reason  string
		command directory.Command
	}{
		{"another client is named", client(21, "web")},
		{"limited to", client(21, "\x1b")},
		{"already registered", client(0, "")},
		{"retired", client(operatorA, "")},
		{"retired", client(5, "")},
		{"no client", &directory.RevokeClient{Key: key(20), Name: "other"}},
		{"no client", &directory.RevokeClient{Key: auth.PublicKey{}, Name: "web"}},
		{"no operator", &directory.ChangeOperators{Remove: []directory.Operator{{Key: key(stranger)}}, Threshold: 1}},
		{"already registered", &directory.ChangeOperators{Add: []directory.Operator{{Key: key(operatorB)}}, Threshold: 1}},
		{"threshold", &directory.ChangeOperators{}},
		{"no node 5", &directory.SetNodeState{Nodes: []int{5}}},
		{"no node 5", &directory.ReplaceNode{ID: 5, With: identity(21)}},
		{"would be active", &directory.Resize{Size: 6}},
	} {
		f.refuses(x.reason, func() error { return f.Run(x.command) })
	}
	f.must(f.Run(&directory.AddNodes{Nodes: []directory.Identity{identity(6)}}))
	f.refuses("would be eligible", func() error { return f.Run(&directory.Resize{Size: 6}) })
	if f.must(f.Run(&directory.SetNodeState{Nodes: []int{4}, State: directory.Leaving})); f.Key(key(4)).Retired {
		t.Error("the key of a node that still has a seat was retired")
	}
}

func TestHeadIsBounded(t *testing.T) {
	f := newFixture(t)
	s, head := *f.source.Snapshot, *f.source.Head
	s.Head, head.NextNode, head.Operators = &head, directory.MaxNodes, make([]directory.Operator, directory.MaxPrincipals)
	for reason, c := range map[string]directory.Command{
		"node IDs": &directory.AddNodes{Nodes: []directory.Identity{identity(6)}},
		"at most":  &directory.ChangeOperators{Add: []directory.Operator{{Key: key(stranger)}}, Threshold: 1},
	} {
		if _, err := s.Preview(c, now); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("got %v, want %q", err, reason)
		}
	}
}

// foundWith founds the fixture again, from an edited genesis.
func (f *fixture) foundWith(edit func(*directory.Founding)) *fixture {
	edit(f.founding)
	f.store = directory.Memory{}
	f.Directory, f.source = directory.Edit(f.store, now), f.newCopy()
	f.Found(f.founding, f.founding.FirstEpoch(), nil)
	f.publish()
	return f
}

func TestRotationNeedsBothKeysAndItsRight(t *testing.T) {
	for _, x := range []struct {
		reason  string
		genesis func(*directory.Founding)
		forge   func(*directory.Renewal)
	}{
		{"does not let", func(f *directory.Founding) { f.Renewal = false }, func(*directory.Renewal) {}},
		{"only member", func(f *directory.Founding) { f.Groups[1].Nodes = []int{5} }, func(*directory.Renewal) {}},
		{"both keys", func(*directory.Founding) {}, func(r *directory.Renewal) { r.Old.Bytes = r.New.Bytes }},
		{"both keys", func(*directory.Founding) {}, func(r *directory.Renewal) { r.New.Bytes = r.Old.Bytes }},
	} {
		f, r := newFixture(t).foundWith(x.genesis), directory.NewRenewal(clusterID, signer(5), signer(6))
		x.forge(&r)
		f.refuses(x.reason, func() error { return f.Renew(clusterID, &r, auth.Ed25519{}) })
	}
}

func TestMemberChangesOnlyItsOwnKey(t *testing.T) {
	f := newFixture(t)
	change := func(by, seat, to int, zone string) func() error {
		node := identity(seat).Node
		node.Key, node.Zone = key(to), zone
		return func() error {
			return f.Change(&placement.Change{Next: f.Group(0).Seats.Members.Replace(seat, node), By: key(by), Owner: key(to)})
		}
	}
	f.refuses("", change(stranger, 1, 7, ""))
	f.refuses("", change(2, 1, 7, ""))
	f.refuses("zone", change(1, 1, 7, "east"))
	f.refuses("already registered", change(1, 1, 5, ""))
	f.must(f.Run(&directory.ReplaceNode{ID: 1, With: identity(8)}))
	f.refuses("was retired", change(1, 1, 7, ""))
}

func TestOpinionsChangeOnlyWhatTheyFit(t *testing.T) {
	settings := directory.DefaultSettings()
	h := directory.Head{GroupSize: 4, Census: directory.Census{Active: 9, Eligible: 9}}
	for name, x := range map[string]struct {
		node    directory.Node
		opinion directory.Health
	}{
		"a removed node is down":     {directory.Node{State: directory.Removed}, directory.Down},
		"a down node is down":        {directory.Node{DownSince: 1}, directory.Down},
		"a running node is up":       {directory.Node{}, directory.Up},
		"a running node is evicted":  {directory.Node{}, directory.Evict},
		"a draining node is evicted": {directory.Node{DownSince: 1, State: directory.Draining}, directory.Evict},
	} {
		if h.Accepts(&x.node, x.opinion, &settings, 2*settings.EvictAfter) {
			t.Errorf("%s: accepted", name)
		}
	}
	if h.Census.Active = 4; h.Accepts(&directory.Node{DownSince: 1}, directory.Evict, &settings, 2*settings.EvictAfter) {
		t.Error("a node was evicted that none can replace")
	}
}

// A cluster of protocol 1 may have replaced a member of its genesis before it gets a directory.
func TestFirstDirectoryHasTheCurrentMembers(t *testing.T) {
	founding, successor := newFixture(t).founding, identity(20)
	current := founding.FirstEpoch()
	current.Members = current.Members.Replace(2, successor.Node)
	d := directory.Edit(directory.Memory{}, now)
	d.Found(founding, current, []auth.PublicKey{key(2)})
	if got := d.Node(2).Key; got != successor.Key {
		t.Errorf("node 2 has the key %x, want its successor's", got)
	}
}

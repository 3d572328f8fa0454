package directory_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// groupAfter returns group 0 once other keys have taken its first seats.
func groupAfter(keys ...int) *directorytest.Group {
	g := directorytest.NewGroup(clusterID, 0)
	for seat, number := range keys {
		g.Replace(seat, signer(number))
	}
	return g
}

func TestChainFollowsOnlySignedSuccessors(t *testing.T) {
	chain, sidelong := groupAfter(100, 101).Epoch.Chain, groupAfter()
	sidelong.Epoch.Members.Nodes[3].Address = "elsewhere:1"
	sidelong.Replace(0, signer(100))
	unsigned, garbled := *chain[0], *chain[0]
	unsigned.Next, garbled.Next = groupAfter(102).Epoch.Chain[0].Next, []byte("junk")
	for name, x := range map[string]struct {
		from *directorytest.Group
		list []*message.Closing
		want uint64
	}{
		"the whole chain":            {groupAfter(), chain, 2},
		"a chain that is half known": {groupAfter(100), chain, 2},
		"a gap":                      {groupAfter(), chain[1:], 0},
		"another predecessor":        {groupAfter(), sidelong.Epoch.Chain, 0},
		"members that nobody signed": {groupAfter(), []*message.Closing{&unsigned}, 0},
		"no members":                 {groupAfter(), []*message.Closing{&garbled}, 0},
	} {
		if got := x.from.Epoch.After(0, x.list).Config.Epoch; got != x.want || len(x.list) == 0 {
			t.Errorf("%s: epoch %d, want %d", name, got, x.want)
		}
	}
}

func TestCertificateWithoutADirectoryHasNoStamp(t *testing.T) {
	g := groupAfter()
	x := g.Certify(directory.Stamp{})
	if _, err := x.Stamp(g.Epoch.Config, auth.Ed25519{}); !errors.Is(err, directory.ErrUnproven) {
		t.Errorf("got %v", err)
	}
}

func TestCertificateFromBeforeTheKnownEpochsProvesNothing(t *testing.T) {
	x, cfg := groupAfter().Certify(directory.Stamp{}), *groupAfter(100).Epoch.Config
	cfg.Before = nil
	if _, err := x.Verify(&cfg, auth.Ed25519{}); !errors.Is(err, directory.ErrUnproven) {
		t.Errorf("got %v", err)
	}
}

func TestBackupIsCertifiedByTheRecordedMembers(t *testing.T) {
	recorded := &directory.Group{Origin: directory.Origin{Members: groupAfter().Epoch.Members}, Seats: directory.Seats{Members: groupAfter(100).Epoch.Members}}
	for name, x := range map[string]struct {
		chain, signers *directorytest.Group
		ok             bool
	}{
		"the recorded epoch":       {groupAfter(100), groupAfter(100), true},
		"a later epoch":            {groupAfter(100, 101), groupAfter(100, 101), true},
		"an earlier epoch":         {groupAfter(), groupAfter(), false},
		"a fork by retired keys":   {groupAfter(102), groupAfter(102), false},
		"an old vote on the chain": {groupAfter(100), groupAfter(), false},
	} {
		saved := directory.Saved{Closings: directory.Closings{List: x.chain.Epoch.Chain}, Certificate: x.signers.Certify(directory.Stamp{})}
		if _, err := saved.Verify(groupAfter().Epoch.Config, recorded, auth.Ed25519{}); (err == nil) != x.ok {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestManifestCoversEachPositionOnce(t *testing.T) {
	const half = directory.Space / 2
	saved := func(id, lo, hi uint64) directory.Saved {
		x := directory.Saved{Group: id, Ranges: directory.Ranges{{Lo: lo, Hi: hi}}}
		x.Certificate.Record = slices.Concat(make([]byte, 106), codec.Encode(&directory.Summary{Served: x.Ranges.Digest()}), []byte{0})
		return x
	}
	relabelled := saved(1, half, half+1)
	relabelled.Ranges[0].Hi = directory.Space
	for name, m := range map[string]directory.Manifest{
		"":                     {saved(0, 0, half), saved(1, half, directory.Space)},
		"no group 0":           {saved(1, 0, half), saved(2, half, directory.Space)},
		"a group twice":        {saved(0, 0, half), saved(0, half, directory.Space)},
		"an overlap":           {saved(0, 0, half+1), saved(1, half, directory.Space)},
		"an overlap and a gap": {saved(0, 0, half+1), saved(1, half, directory.Space-1)},
		"uncertified ranges":   {saved(0, 0, half), relabelled},
	} {
		if err := m.Check(); (err == nil) != (name == "") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCopyNeverGoesBack(t *testing.T) {
	f := newFixture(t)
	old := f.source.Export()
	f.must(f.Run(&directory.Configure{Name: "max-txn-ops", Value: "7"}))
	f.publish()
	for _, adopt := range []func(*directory.Copy, *directory.Update) error{(*directory.Copy).Apply, (*directory.Copy).Load} {
		c, newer := f.newCopy(), f.source.Export()
		f.must(adopt(c, old))
		newer.Rows = append(newer.Rows, old.Rows...)
		f.must(adopt(c, newer))
		f.must(adopt(c, old))
		if !reflect.DeepEqual(c.Snapshot, f.source.Snapshot) {
			t.Errorf("I13: the copy has version %d and policy %d", c.Version, c.Policy.Number)
		}
	}
}

func TestLargeDownloadNeedsACertifiedHead(t *testing.T) {
	f, rows := newFixture(t), []directory.Row{{Value: make([]byte, 16<<20)}}
	for name, forge := range map[string]func(*directory.Update){
		"":             func(*directory.Update) {},
		"no signature": func(u *directory.Update) { u.Certificate.Stable = nil },
		"another row":  func(u *directory.Update) { u.Head = f.source.Prove(directory.PolicyRow) },
		"another head": func(u *directory.Update) { u.Head.Row.Value = codec.Encode(&directory.Head{NextNode: 99}) },
	} {
		page := &directory.Update{More: true, Rows: rows, Certificate: f.source.Certificate, Head: f.source.Prove(directory.HeadRow)}
		forge(page)
		if more, _ := new(directory.Download).Take(f.newCopy(), page); more != (name == "") {
			t.Errorf("%s: the download goes on: %t", name, more)
		}
	}
}

func TestAbsenceProvesNoValue(t *testing.T) {
	f := newFixture(t)
	for _, row := range []directory.Row{{Version: 1}, {Value: []byte("junk")}} {
		p := f.source.Prove(directory.NodeRow(99))
		if p.Row.Version, p.Row.Value = row.Version, row.Value; p.Verify(f.source.Certificate.Summary().Directory.Root) {
			t.Errorf("a proof of absence holds for %+v", row)
		}
	}
}

func TestNewClusterNeedsTheOldOperators(t *testing.T) {
	f := newFixture(t)
	for second, ok := range map[int]bool{operatorB: true, stranger: false} {
		next := directory.Founding{Signers: []auth.PublicKey{key(operatorA), key(second)}}
		if err := next.CheckApproval(f.Head()); (err == nil) != ok {
			t.Errorf("key %d: %v", second, err)
		}
	}
}

func TestFoundingChecks(t *testing.T) {
	for name, edit := range map[string]func(*directory.Founding){
		"threshold 0":         func(f *directory.Founding) { f.Threshold = 0 },
		"threshold 4 of 3":    func(f *directory.Founding) { f.Threshold = 4 },
		"an empty range":      func(f *directory.Founding) { f.Groups[1].Ranges = directory.Ranges{{Lo: 1, Hi: 1}} },
		"too many ranges":     func(f *directory.Founding) { f.Groups[0].Ranges, f.Groups[1].Ranges = comb(directory.MaxRanges + 1) },
		"an overlap":          func(f *directory.Founding) { f.Groups[1].Ranges = directory.Ranges{{Hi: 1}} },
		"no members":          func(f *directory.Founding) { f.Groups[1].Nodes = nil },
		"a huge ID":           func(f *directory.Founding) { f.Groups[1].ID = 1 << 40 },
		"an ID twice":         func(f *directory.Founding) { f.Groups[1].ID = 0 },
		"no group 0":          func(f *directory.Founding) { f.Groups[0].ID, f.Groups[1].ID = 1, 2 },
		"a negative node":     func(f *directory.Founding) { f.Groups[1].Nodes[0] = -1 },
		"an unknown node":     func(f *directory.Founding) { f.Groups[1].Nodes[0] = 6 },
		"a node twice":        func(f *directory.Founding) { f.Groups[1].Nodes[0] = 2 },
		"group 0 on any node": func(f *directory.Founding) { f.Groups[0].Nodes[0] = 5 },
		"too many seats": func(f *directory.Founding) {
			for id := range uint64(directory.MaxSeats) {
				f.Groups = append(f.Groups, directory.FoundingGroup{ID: 2 + id, Nodes: []int{0}})
			}
		},
		"a confined backup": func(f *directory.Founding) {
			f.Policy.Put(directory.Client{Rights: directory.Backup, Keyspaces: []string{"a"}})
		},
	} {
		f := newFixture(t).founding
		if edit(f); f.Check() == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

// comb returns some separate ranges, and the rest of the hash space.
func comb(count int) (teeth, rest directory.Ranges) {
	for i := range uint64(count) {
		teeth = append(teeth, directory.Range{Lo: 8 * i, Hi: 8*i + 4})
	}
	return teeth, directory.Everything().Without(teeth)
}

func TestDecodingRefusesValuesOutOfRange(t *testing.T) {
	for name, v := range map[string]codec.Value{
		"an empty range":       &directory.Ranges{{Lo: 1, Hi: 1}},
		"beyond the space":     &directory.Ranges{{Hi: directory.Space + 1}},
		"overlapping ranges":   &directory.Ranges{{Hi: 2}, {Lo: 1, Hi: 3}},
		"no keyspace":          &directory.RunTask{},
		"the cluster keyspace": &directory.RunTask{Keyspace: pbft.ClusterKeyspace},
		"a forced removal":     &directory.SetNodeState{State: directory.Removed},
	} {
		if codec.Decode(codec.Encode(v), reflect.New(reflect.TypeOf(v).Elem()).Interface().(codec.Value)) == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestKeysAndKeyspacesLeadToTheirOwners(t *testing.T) {
	f, name := newFixture(t), []byte("a")
	f.foundWith(func(g *directory.Founding) { g.Groups[0].Ranges, g.Groups[1].Ranges = nil, directory.Everything() })
	f.must(f.Run(&directory.RunTask{Keyspace: name}))
	if s := f.source.Snapshot; s.Owner(name).ID != 1 || s.Owner(pbft.ClusterKeyspace).ID != 0 || f.Group(1).Orders.Task.Number != 1 {
		t.Errorf("I12: groups %d and %d own the keyspace and the cluster keyspace", s.Owner(name).ID, s.Owner(pbft.ClusterKeyspace).ID)
	}
	if n := f.source.NodeOf(key(operatorA)); n != nil {
		t.Errorf("an operator's key is that of node %d", n.ID)
	}
}

package directory_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/directory/directorytest"
)

func (f *fixture) addNodes(count int) *directory.Update {
	nodes, first := make([]directory.Identity, count), f.Head().NextNode
	for i := range nodes {
		nodes[i].Address = fmt.Sprintf("node-%d:7400", first+i)
		nodes[i].Key = sha256.Sum256([]byte(nodes[i].Address))
	}
	f.must(f.Run(&directory.AddNodes{Nodes: nodes}))
	return f.publish()
}

func TestCopyRefusesLies(t *testing.T) {
	f := newFixture(t)
	c, first := f.newCopy(), f.source.Export()
	f.must(c.Apply(first))
	honest := f.addNodes(1)
	stamp, impostors := honest.Certificate.Summary().Directory, directorytest.NewGroup(clusterID, 100)
	for name, lie := range map[string]func(*directory.Update){
		"no rows":       func(u *directory.Update) { u.Rows = nil },
		"omitted row":   func(u *directory.Update) { u.Rows = u.Rows[1:] },
		"changed value": func(u *directory.Update) { u.Rows[0].Value = []byte("junk") },
		"deleted row":   func(u *directory.Update) { u.Rows[0].Value = nil },
		"wrong version": func(u *directory.Update) { u.Rows[0].Version++ },
		"added row":     func(u *directory.Update) { u.Rows = append(u.Rows, directory.Row{Version: 2}) },
		"repeated key":  func(u *directory.Update) { u.Rows = append(u.Rows, directory.Row{Key: directory.HeadRow, Version: 2}) },
		"no votes":      func(u *directory.Update) { u.Certificate.Stable = []byte{0, 0} },
		"older votes":   func(u *directory.Update) { u.Certificate.Stable = first.Certificate.Stable },
		"future epoch":  func(u *directory.Update) { u.Certificate.Epoch++ },
		"other cluster": func(u *directory.Update) { u.Certificate = directorytest.NewGroup(wire.Digest{2}, 0).Certify(stamp) },
		"other keys":    func(u *directory.Update) { u.Certificate = directorytest.NewGroup(clusterID, 100).Certify(stamp) },
		"forged closing": func(u *directory.Update) {
			impostors.Replace(0, signer(104))
			u.Closings.List, u.Certificate = impostors.Epoch.Chain, impostors.Certify(stamp)
		},
	} {
		u := *honest
		u.Rows = slices.Clone(u.Rows)
		lie(&u)
		if !errors.Is(c.Apply(&u), directory.ErrUnproven) || !errors.Is(c.Load(&u), directory.ErrUnproven) || !reflect.DeepEqual(c.Export(), first) {
			t.Fatalf("%s: the update was not refused cleanly", name)
		}
	}
	honest.Rows = slices.Insert(honest.Rows, 0, directory.Row{Key: directory.HeadRow, Version: 9, Value: []byte("shadowed junk")})
	f.must(c.Apply(honest))
	f.must(c.Apply(first))
	if !reflect.DeepEqual(c.Snapshot, f.source.Snapshot) {
		t.Error("the copy differs from its source")
	}
}

func TestRetiredEpochsProveNothing(t *testing.T) {
	f := newFixture(t)
	old := f.source.Export()
	for seat, want := range []error{nil, directory.ErrUnproven} {
		f.group0.Replace(seat, signer(100+seat))
		old.Closings.List = f.group0.Epoch.Chain
		if err := f.newCopy().Apply(old); !errors.Is(err, want) {
			t.Errorf("%d epochs later: %v, want %v", seat+1, err, want)
		}
		f.must(f.newCopy().Load(old))
	}
}

func TestDownloadWhileTheSourceChanges(t *testing.T) {
	f := newFixture(t)
	f.addNodes(2000)
	c, pages := f.newCopy(), 0
	var d directory.Download
	if more, err := d.Take(c, &directory.Update{More: true, Rows: f.source.Export().Rows[:1]}); more || err == nil {
		t.Fatal("a source may prolong a download with short pages")
	}
	for more := true; more; pages++ {
		f.group0.Replace(0, signer(100+pages))
		f.must(f.Run(&directory.SetNodeState{Nodes: []int{pages}, State: directory.Draining}))
		f.publish()
		var err error
		more, err = d.Take(c, f.source.Page(d.Cursor(c)))
		f.must(err)
	}
	if pages < 2 || !reflect.DeepEqual(c.Snapshot, f.source.Snapshot) || c.Epoch.Config.Epoch != uint64(pages) {
		t.Errorf("after %d pages, the copy has version %d of %d", pages, c.Version, f.source.Version)
	}
}

func TestProofs(t *testing.T) {
	f := newFixture(t)
	stale := f.source.Prove(directory.NodeRow(6))
	f.addNodes(300)
	root := f.addNodes(300).Certificate.Summary().Directory.Root
	if stale.Verify(root) {
		t.Error("an outdated proof of absence holds")
	}
	for id := range 1200 {
		p := f.source.Prove(directory.NodeRow(id))
		present := id < len(f.source.Nodes)
		if !p.Verify(root) || (p.Row.Value != nil) != present {
			t.Fatalf("node %d: the honest proof fails", id)
		}
		forged, renamed, denied := p, p, p
		forged.Row.Value, renamed.Row.Key, denied.Row = []byte("junk"), directory.HeadRow, directory.Row{Key: p.Row.Key}
		cut := denied
		cut.Nodes[id%len(cut.Nodes)] = nil
		if forged.Verify(root) || renamed.Verify(root) || present && (denied.Verify(root) || cut.Verify(root)) {
			t.Fatalf("node %d: a false proof holds", id)
		}
	}
}

func TestEndlessDownloadEndsNearTheCertifiedSize(t *testing.T) {
	f := newFixture(t)
	f.addNodes(2000)
	var page directory.Update
	f.must(codec.Decode(codec.Encode(f.source.Page(directory.Cursor{})), &page))
	page.Rows = []directory.Row{{Value: make([]byte, 1<<20)}}
	for _, want := range []int{47, 15} { // MiB with the true head, and with a forged one
		c, d, held := f.newCopy(), directory.Download{}, -1
		for more := true; more; held++ {
			more, _ = d.Take(c, &page)
		}
		if held != want {
			t.Errorf("the download held %d MiB, want %d", held, want)
		}
		page.Head.Row.Value = codec.Encode(&directory.Head{NextNode: directory.MaxNodes})
	}
}

func TestOwnerIndexFollowsMoves(t *testing.T) {
	f := newFixture(t)
	f.must(f.Apply(directory.Plan{&directory.StartMove{Target: 1, Ranges: directory.Ranges{{Lo: directory.Space / 4, Hi: directory.Space / 2}}}}))
	for _, phase := range []directory.Phase{directory.Receiving, directory.Open} {
		f.report(1, func(s *directory.Status) { s.Move, s.Phase = 1, phase })
		f.publish()
		for i := range 100 {
			if name := fmt.Append(nil, i); f.source.Owner(name) != f.source.Snapshot.Owner(name) {
				t.Fatalf("%v: the index has the wrong owner of %s", phase, name)
			}
		}
	}
}

// A row that fills a page would otherwise be sent for ever.
func TestPageBeginsAfterItsCursor(t *testing.T) {
	f := newFixture(t)
	all := f.source.Page(directory.Cursor{}).Rows
	rest := f.source.Page(directory.Cursor{Version: all[0].Version, Key: all[0].Key}).Rows
	if !reflect.DeepEqual(rest, all[1:]) {
		t.Errorf("%d of %d rows follow the first", len(rest), len(all))
	}
}

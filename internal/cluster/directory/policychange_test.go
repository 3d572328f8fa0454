package directory_test

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

func numberedClient(number int) directory.Client {
	return directory.Client{Key: sha256.Sum256(fmt.Append(nil, "client", number)), Name: fmt.Sprint("client-", number)}
}

// withClients returns a fixture on protocol 3 with so many clients, and a copy of its directory.
func withClients(t testing.TB, count int) (*fixture, *directory.Copy) {
	f := newFixture(t)
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V3}}))
	f.Activate()
	for number := range count {
		f.must(f.Run(&directory.PutClient{Client: numberedClient(number)}))
	}
	f.publish()
	return f, f.source.Clone()
}

func (f *fixture) nextPage(c *directory.Copy) *directory.Update {
	return f.source.Page(new(directory.Download).Cursor(c))
}

func TestPagesCarryOnlyTheChangedClients(t *testing.T) {
	f, c := withClients(t, 200)
	behind, limited := c.Clone(), numberedClient(7)
	limited.Keyspaces = []string{"a*"}
	for _, command := range []directory.Command{
		&directory.PutClient{Client: numberedClient(200)},
		&directory.PutClient{Client: limited},
		&directory.PutClient{Client: directory.Client{Key: numberedClient(8).Key, Name: "renamed"}},
		&directory.PutClient{Client: directory.Client{Key: numberedClient(9).Key, Name: "client-9", Rights: directory.Write}},
		&directory.RevokeClient{Key: numberedClient(3).Key, Name: "client-3"},
		&directory.Configure{Name: directory.CopyRateName, Value: "1MiB"},
	} {
		f.must(f.Run(command))
		f.publish()
		page := f.nextPage(c)
		f.must(c.Apply(page))
		if size := len(codec.Encode(page)); size > 1500 || !reflect.DeepEqual(c.Export(), f.source.Export()) {
			t.Errorf("%s: the page has %d bytes, and the copy has version %d of %d", command, size, c.Version, f.source.Version)
		}
	}
	for name, page := range map[string]*directory.Update{"an old policy": f.nextPage(behind), "protocol 2": f.source.Page(directory.Cursor{Version: behind.Version + 1})} {
		if !slices.ContainsFunc(page.Rows, func(r directory.Row) bool { return r.Key == directory.PolicyRow }) || behind.Clone().Apply(page) != nil {
			t.Errorf("a reader with %s does not get the whole policy", name)
		}
	}
}

func TestOlderNodesAreAskedInTheirOwnEncoding(t *testing.T) {
	if cursor := new(directory.Download).Cursor(newFixture(t).source); cursor.Policy != 0 || len(codec.Encode(&cursor)) != 8+8+4 {
		t.Errorf("a cursor of protocol 2 is %+v", cursor)
	}
}

func FuzzPolicyChange(f *testing.F) {
	x, c := withClients(f, 5)
	x.must(x.Run(&directory.RevokeClient{Key: numberedClient(3).Key, Name: "client-3"}))
	x.must(x.Run(&directory.PutClient{Client: numberedClient(5)}))
	x.publish()
	page := x.nextPage(c)
	at := slices.IndexFunc(page.Rows, func(r directory.Row) bool { return r.Key == "p+" })
	f.Add(page.Rows[at].Value)
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) { _ = codec.Decode(b, new(directory.PolicyChange)) })
		mutation.Around(t, seed, func(raw []byte) {
			var change directory.PolicyChange
			if codec.Decode(raw, &change) != nil {
				return
			}
			if !bytes.Equal(codec.Encode(&change), raw) {
				t.Errorf("%x encodes differently", raw)
			}
			u, reader := *page, c.Clone()
			u.Rows = slices.Clone(u.Rows)
			u.Rows[at].Value = raw
			if err := reader.Apply(&u); !errors.Is(err, directory.ErrUnproven) && !reflect.DeepEqual(reader.Policy, x.source.Policy) {
				t.Errorf("I13: the change %x gave a false policy", raw)
			}
		})
	})
}

func TestAVersionSharesWhatItDoesNotChange(t *testing.T) {
	f, c := withClients(t, 1)
	before := c.Snapshot
	f.must(f.Run(&directory.PutClient{Client: numberedClient(1)}))
	f.must(c.Apply(f.publish()))
	if &c.Nodes[0] != &before.Nodes[0] || &c.Groups[0] != &before.Groups[0] {
		t.Error("a new client has copied the lists of nodes or groups")
	}
	f.must(f.Run(&directory.SetNodeState{Nodes: []int{5}, State: directory.Draining}))
	f.report(1, func(*directory.Status) {})
	f.must(c.Apply(f.publish()))
	if before.Nodes[5].State != directory.Active || before.Groups[1] == c.Groups[1] {
		t.Error("a later version has changed an earlier snapshot")
	}
}

func TestMovesJoinAdjacentRanges(t *testing.T) {
	f := newFixture(t)
	for i, r := range []directory.Range{{Lo: 10, Hi: 20}, {Lo: 30, Hi: 40}, {Lo: 20, Hi: 30}} {
		f.must(f.Apply(directory.Plan{&directory.StartMove{Target: 1, Ranges: directory.Ranges{r}}}))
		f.report(1, func(s *directory.Status) { s.Move, s.Phase = uint64(i+1), directory.Open })
		for id := range uint64(2) {
			f.report(id, func(s *directory.Status) { s.Move, s.Phase = uint64(i+1), directory.Clean })
		}
	}
	if got := f.Group(1).Ranges; !slices.Equal(got, directory.Ranges{{Lo: 10, Hi: 40}}) || len(f.Group(0).Ranges) != 2 {
		t.Errorf("group 1 owns %v, and group 0 %v", got, f.Group(0).Ranges)
	}
}

func TestMalformedPolicyChangeIsLeftOut(t *testing.T) {
	_, c := withClients(t, 200)
	proof := c.ProvePolicy(c.Policy.Number)
	if got := directory.ExpandPolicy([]directory.Proof{proof}, c.Policy, nil); len(got) != 1 || got[0].Row.Key != directory.PolicyRow {
		t.Fatalf("a valid change becomes %d proofs", len(got))
	}
	proof.Row.Value = proof.Row.Value[:len(proof.Row.Value)/2]
	if got := directory.ExpandPolicy([]directory.Proof{proof}, c.Policy, nil); len(got) != 0 {
		t.Errorf("half of a change becomes %d proofs", len(got))
	}
}

package directory_test

import (
	"bytes"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

// hidden is in every name that the tenant must not learn.
const hidden = "hidden"

var (
	tenant     = directory.Client{Key: key(100), Name: "tenant", Rights: directory.Write, Keyspaces: []string{"own"}}
	neighbour  = directory.Client{Key: key(101), Name: hidden + "-client", Keyspaces: []string{hidden + "-data"}}
	unconfined = directory.Client{Key: key(102), Name: hidden + "-reader"}
)

func (f *fixture) run(commands ...directory.Command) {
	f.t.Helper()
	for _, c := range commands {
		f.must(f.Run(c))
	}
	f.publish()
}

func (f *fixture) enable(version int) {
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: version}}))
	f.Activate()
	f.publish()
}

// nameEverywhere puts a name into each kind of row that can have one.
func (f *fixture) nameEverywhere(name string) {
	restore := directory.RestoreKeyspaces{Target: []byte(name + "-target"), Source: []byte("source")}
	f.run(&directory.Configure{Name: directory.QuotaSetting + name + "-quota", Value: "1GiB"},
		&directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte(name + "-running")},
		&directory.RunTask{Kind: directory.ResetAccess, Keyspace: []byte(name + "-queued")},
		&restore, &directory.StageRestore{RestoreKeyspaces: restore, Keyspaces: []directory.ShardKey{directory.KeyOf(restore.Target)}})
}

// withTenants returns a directory whose names are older than its redactions.
func withTenants(t testing.TB) *fixture {
	f := newFixture(t)
	f.enable(protocol.PrivatePolicies.Since() - 1)
	f.run(&directory.PutClient{Client: tenant}, &directory.PutClient{Client: neighbour}, &directory.PutClient{Client: unconfined})
	f.nameEverywhere(hidden)
	f.enable(protocol.PrivatePolicies.Since())
	return f
}

func (f *fixture) copyFor(reader auth.PublicKey) *directory.Copy {
	c := f.newCopy()
	c.Reader = reader
	return c
}

// download updates a copy with what the source shows to a key, and returns the bytes of that.
func (f *fixture) download(c *directory.Copy, as auth.PublicKey) (received []byte, err error) {
	var d directory.Download
	for more := true; more && err == nil; {
		page := f.source.For(as).Page(d.Cursor(c))
		received = codec.Append(received, page)
		more, err = d.Take(c, page)
	}
	return received, err
}

func (f *fixture) routeFor(reader auth.PublicKey) []directory.Proof {
	x := f.source.For(reader)
	return append(x.ProvePolicy(0), x.Prove(directory.GroupRow(0)), x.ProveProtocol())
}

func TestConfinedClientVerifiesTheDirectoryWithoutNames(t *testing.T) {
	f := withTenants(t)
	c := f.copyFor(tenant.Key)
	finishTask := func() {
		f.report(0, func(s *directory.Status) { s.Task = f.Group(0).Orders.Task.Number })
		f.publish()
	}
	for step, change := range []func(){
		func() {},
		func() { f.run(&directory.Configure{Name: "login-ttl", Value: "1h"}) },
		func() { f.nameEverywhere(hidden + "-later") },
		func() { f.run(&directory.Configure{Name: directory.PermanentName, Value: hidden + "-permanent"}) },
		finishTask,
		func() { f.run(&directory.RevokeClient{Key: neighbour.Key, Name: neighbour.Name}) },
	} {
		change()
		received, err := f.download(c, tenant.Key)
		f.must(err)
		received = codec.Append(received, f.source.For(tenant.Key).Export())
		for _, p := range f.routeFor(tenant.Key) {
			received = codec.Append(received, &p)
		}
		if at := bytes.Index(received, []byte(hidden)); at >= 0 {
			t.Fatalf("step %d: the tenant has received %q", step, received[at:at+20])
		}
		want, have := *f.source.Policy, c.Policy
		want.Permanent = ""
		if !c.Redacted || c.Version != f.source.Version || !reflect.DeepEqual(have.Clients, []directory.Client{*want.Client(tenant.Key)}) {
			t.Fatalf("step %d: version %d of %d, clients %v", step, c.Version, f.source.Version, have.Clients)
		}
		if have.Number != want.Number || have.Logins != want.Logins || !slices.Equal(have.List(), want.List()) || c.Protocol() != f.source.Protocol() {
			t.Errorf("step %d: the tenant has the policy %+v", step, have)
		}
		if !slices.Equal(c.Groups[0].Ranges, f.source.Groups[0].Ranges) || c.Key(neighbour.Key).Retired != f.source.Key(neighbour.Key).Retired {
			t.Errorf("step %d: the tenant has group %+v", step, c.Groups[0])
		}
		saved := f.newCopy()
		if f.must(saved.Load(c.Export())); !reflect.DeepEqual(saved.Policy, c.Policy) || !saved.Redacted {
			t.Errorf("step %d: its file has the policy %+v", step, saved.Policy)
		}
	}
}

func TestConfinedClientLearnsTheOperatorsAndTheirThreshold(t *testing.T) {
	f := withTenants(t)
	f.run(&directory.ChangeOperators{Threshold: 2})
	c := f.copyFor(tenant.Key)
	_, err := f.download(c, tenant.Key)
	f.must(err)
	if want, have := f.source.Policy, c.Policy; have.Threshold != want.Threshold || !slices.Equal(have.Operators, want.Operators) {
		t.Errorf("the tenant knows of %d of %v, want %d of %v", have.Threshold, have.Operators, want.Threshold, want.Operators)
	}
}

func TestOtherKeysGetTheWholeDirectory(t *testing.T) {
	f := withTenants(t)
	for _, reader := range []auth.PublicKey{key(0), key(operatorA), unconfined.Key} {
		c := f.copyFor(reader)
		if _, err := f.download(c, tenant.Key); !errors.Is(err, directory.ErrRedacted) || c.Version != 0 {
			t.Errorf("a liar has withheld rows from %.8s: %v", reader, err)
		}
		if _, err := f.download(c, reader); err != nil || c.Redacted || !reflect.DeepEqual(c.Policy, f.source.Policy) {
			t.Errorf("%.8s has the policy %+v: %v", reader, c.Policy, err)
		}
	}
	if file := codec.Encode(f.source.For(key(stranger)).Export()); bytes.Contains(file, []byte(hidden)) || bytes.Contains(file, []byte(tenant.Name)) {
		t.Error("an unknown key gets names")
	}
}

func TestCopyFollowsItsReadersRights(t *testing.T) {
	f := withTenants(t)
	c, confined := f.copyFor(unconfined.Key), unconfined
	confined.Keyspaces = []string{"some"}
	_, err := f.download(c, c.Reader)
	f.must(err)
	f.run(&directory.PutClient{Client: confined})
	f.nameEverywhere("new")
	if received, err := f.download(c, c.Reader); err != nil || !c.Redacted || bytes.Contains(received, []byte("new-")) {
		t.Fatalf("after it was confined: %v", err)
	}
	f.run(&directory.PutClient{Client: unconfined})
	if _, err := f.download(c, c.Reader); !errors.Is(err, directory.ErrRedacted) {
		t.Errorf("a copy that lacks rows is no longer redacted: %v", err)
	}
}

func TestClientsOwnRightsAreProven(t *testing.T) {
	f := withTenants(t)
	clients := func(proofs []directory.Proof, reader auth.PublicKey) ([]directory.Client, error) {
		rows, err := directory.OpenProofs(proofs, f.source.Certificate.Summary().Directory.Root, reader)
		if err != nil {
			return nil, err
		}
		var p directory.Policy
		err = codec.Decode(rows[0].Value, &p)
		return p.Clients, err
	}
	old := f.routeFor(tenant.Key)
	if own, err := clients(old, tenant.Key); err != nil || len(own) != 1 || own[0].Name != tenant.Name {
		t.Fatalf("the tenant's entry is %v: %v", own, err)
	}
	f.run(&directory.RevokeClient{Key: tenant.Key, Name: tenant.Name})
	current := f.routeFor(tenant.Key)
	if own, err := clients(current, tenant.Key); err != nil || len(own) != 0 || directory.ProvenPolicyNumber(current) != f.source.Policy.Number {
		t.Errorf("a revoked key has the entry %v: %v", own, err)
	}
	for name, proofs := range map[string][]directory.Proof{
		"no entry":         current[:1],
		"an earlier entry": {current[0], old[1]},
		"another's entry":  f.routeFor(neighbour.Key),
		"an earlier root":  old,
	} {
		if _, err := clients(proofs, tenant.Key); !errors.Is(err, directory.ErrUnproven) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestEveryRowOfARedactedPageIsNeeded(t *testing.T) {
	f := withTenants(t)
	page := f.source.For(tenant.Key).Page(directory.Cursor{})
	for i, r := range page.Rows {
		without, changed := *page, *page
		without.Rows, changed.Rows = slices.Delete(slices.Clone(page.Rows), i, i+1), slices.Clone(page.Rows)
		changed.Rows[i].Value = append(slices.Clone(r.Value), 0)
		for _, u := range []*directory.Update{&without, &changed} {
			if err := f.copyFor(tenant.Key).Apply(u); !errors.Is(err, directory.ErrUnproven) {
				t.Errorf("row %q: %v", r.Key, err)
			}
		}
	}
}

func FuzzRedactedPage(f *testing.F) {
	x := withTenants(f)
	page, want := x.source.For(tenant.Key).Page(directory.Cursor{}), x.copyFor(tenant.Key)
	x.must(want.Apply(page))
	for i, r := range page.Rows {
		if r.Key == "p=" || r.Key == "\xf0" { // the tenant's entry, and the policy's redaction
			f.Add(r.Value, uint(i))
		}
	}
	f.Fuzz(func(t *testing.T, seed []byte, row uint) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) { _ = codec.Decode(b, new(directory.Proof)) })
		mutation.Around(t, seed, func(raw []byte) {
			u, c := *page, x.copyFor(tenant.Key)
			u.Rows = slices.Clone(page.Rows)
			u.Rows[row%uint(len(u.Rows))].Value = raw
			if c.Apply(&u) == nil && !reflect.DeepEqual(c.Snapshot, want.Snapshot) {
				t.Errorf("accepted the policy %+v", c.Policy)
			}
		})
	})
}

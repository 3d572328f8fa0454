package directory_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func hosts(first, count int) *directory.PutClients {
	x := &directory.PutClients{Rights: directory.Write}
	for i := range count {
		name := fmt.Sprint("host-", first+i)
		x.Keys = append(x.Keys, directory.NamedKey{Key: sha256.Sum256([]byte(name)), Name: name})
	}
	return x
}

func TestOneCommandAddsAndChangesManyClients(t *testing.T) {
	f := newestFixture(t)
	before := f.Policy().Number
	f.must(f.Run(hosts(0, 1000)))
	confined := hosts(900, 200)
	confined.Rights, confined.Keyspaces = 0, []string{"config"}
	f.must(f.Run(confined))
	f.publish()
	p := f.source.Policy
	if len(p.Clients) != 1100 || p.Number != before+2 {
		t.Fatalf("policy %d has %d clients", p.Number, len(p.Clients))
	}
	for i, k := range hosts(0, 1100).Keys {
		if c := p.Client(k.Key); c == nil || c.Name != k.Name || c.May([]byte("other"), directory.Write) != (i < 900) || f.source.Key(k.Key).Role != directory.ClientKey {
			t.Fatalf("%s is %+v", k.Name, c)
		}
	}
}

func TestManyClientsAreAddedWholeOrNotAtAll(t *testing.T) {
	f := newestFixture(t)
	known := hosts(0, 2)
	f.must(f.Run(known))
	f.must(f.Run(&directory.RevokeClient{Key: known.Keys[1].Key, Name: known.Keys[1].Name}))
	with := func(last directory.NamedKey) func() error {
		x := hosts(10, 3)
		x.Keys = append(x.Keys, last)
		return func() error { return f.Run(x) }
	}
	f.refuses("given twice", with(hosts(10, 1).Keys[0]))
	f.refuses(`another client is named "host-0"`, with(directory.NamedKey{Key: key(stranger), Name: "host-0"}))
	f.refuses(`another client is named "host-10"`, with(directory.NamedKey{Key: key(stranger), Name: "host-10"}))
	f.refuses("was retired", with(known.Keys[1]))
	f.refuses("already registered", with(directory.NamedKey{Key: key(operatorA)}))
	f.refuses(auth.ErrSmallOrder.Error(), with(directory.NamedKey{}))

	x := hosts(10, 100)
	x.Rights, x.Keyspaces = directory.Backup, []string{"shop"}
	f.refuses("cannot have the proofs or backup right", func() error { return f.Run(x) })
	x.Rights, x.Keyspaces = 0, slices.Repeat([]string{strings.Repeat("k", 200)}, directory.MaxPatterns)
	f.refuses("1 MiB", func() error { return f.Run(x) })
}

// A command has its patterns once, and the policy has them for each key.
func TestPatternsOfManyClientsAreRefusedBeforeTheyAreCopied(t *testing.T) {
	f, x := newestFixture(t), hosts(0, 1000)
	x.Keyspaces = slices.Repeat([]string{strings.Repeat("k", 200)}, directory.MaxPatterns)
	var err error
	allocs.Check(t, len(codec.Encode(x)), allocs.Default, func() { err = f.Run(x) })
	if err == nil || !strings.Contains(err.Error(), "1 MiB") {
		t.Errorf("got %v", err)
	}
}

func TestOnlyBytesLimitTheClientsOfTheNewestVersion(t *testing.T) {
	f := newestFixture(t)
	f.must(f.Run(hosts(0, 10_000)))
	f.refuses("1 MiB", func() error { return f.Run(hosts(10_000, 11_000)) })
	if got := len(f.source.Policy.Clients); got != 10_000 {
		t.Errorf("a copy has %d clients", got)
	}

	old := *f.source.Policy
	old.Protocol = protocol.V5
	for count, want := range map[int]bool{directory.MaxPrincipals: true, directory.MaxPrincipals + 1: false} {
		old.Clients = f.source.Policy.Clients[:count]
		if err := old.Check(); (err == nil) != want || err != nil && !strings.Contains(err.Error(), "limited to 4096 clients") {
			t.Errorf("%d clients at version 5: %v", count, err)
		}
		if since := (&directory.Rebuild{Clients: old.Clients}).Feature().Since(); (since <= protocol.V5) != want {
			t.Errorf("the rebuild of a cluster with %d clients decodes from version %d", count, since)
		}
	}
}

func FuzzPutClients(f *testing.F) {
	f.Add(codec.Encode(hosts(0, 2)))
	f.Add(codec.Encode(&directory.PutClients{Keys: hosts(0, 1).Keys, Grants: granted(f, 0, "a=admin", "b*:p=create").Grants}))
	f.Fuzz(func(t *testing.T, raw []byte) {
		var x directory.PutClients
		var err error
		allocs.Check(t, len(raw), allocs.Default, func() { x = directory.PutClients{}; err = codec.Decode(raw, &x) })
		if err == nil && (len(x.Keys) == 0 || !slices.Equal(codec.Encode(&x), raw)) {
			t.Errorf("%x decodes as %+v", raw, x)
		}
	})
}

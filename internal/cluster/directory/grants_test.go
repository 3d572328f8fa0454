package directory_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/machine"
)

func granted(t testing.TB, rights directory.Rights, texts ...string) directory.Client {
	grants, err := directory.ParseGrants(texts)
	if err != nil {
		t.Fatal(err)
	}
	return directory.Client{Key: key(stranger), Name: "app", Rights: rights, Grants: grants}
}

func TestGrantsCoverTheTablesOfTheirKeyspaces(t *testing.T) {
	x := granted(t, 0, "reg=read", "reg:ash/=write", "reg:ash/log/=create", "app*=admin")
	home, _ := catalog.Home("reg", "t")
	for _, c := range []struct {
		keyspace, key string
		want          machine.Right
	}{
		{"reg", "elm/1", machine.RightRead}, {"reg", "ash/1", machine.RightWrite}, {"reg", "ash/log/1", machine.RightWrite}, {"reg", "ash", machine.RightRead},
		{"reg" + catalog.IndexSuffix, "t", machine.RightRead}, {home + "abcdefghijkl-0", "ash/1", machine.RightWrite},
		{"reg2", "ash/1", machine.NoRight}, {"reg/other", "ash/1", machine.NoRight}, {"reg/tablespoon", "ash/1", machine.NoRight},
		{"re", "ash/1", machine.NoRight}, {"apple", "k", machine.RightAdmin},
	} {
		if got := x.GrantsIn([]byte(c.keyspace)).Of([]byte(c.key)); got != c.want {
			t.Errorf("the right to %s in %s is %v; want %v", c.key, c.keyspace, got, c.want)
		}
	}
	listed := directory.Client{Rights: directory.Write, Keyspaces: []string{"reg"}}
	if listed.May([]byte(home), 0) || (*directory.Client)(nil).GrantsIn([]byte("reg")).Highest() != machine.NoRight {
		t.Error("a list of keyspaces covers their tables, or an unknown key has a right")
	}
}

func TestMalformedGrants(t *testing.T) {
	for text, reason := range map[string]string{
		"reg": "must end in", "reg=none": "must end in", "reg=proofs": "must end in", "=read": "must begin with", ":a=read": "must begin with",
		"reg:=write": "prefix is empty", "reg:a=admin": "whole keyspace", `reg:a\=read`: "backslash", `r\xzz=read`: "backslash",
		"reg:" + strings.Repeat("p", machine.MaxGrantPrefix+1) + "=read": "longer than",
	} {
		if _, err := directory.ParseGrant(text); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: %v; want %q", text, err, reason)
		}
	}
}

// A signer sees the text, and the replicas enforce the encoding.
func FuzzGrant(f *testing.F) {
	for _, text := range []string{"reg:a=b:c=write", `a\x3ab:\x00\x5c =create`, "é*=admin"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		allocs.Decoder(t, allocs.Default, []byte(text), func(b []byte) {
			_, _ = directory.ParseGrant(string(b))
			_ = codec.Decode(b, new(directory.Grant))
		})
		g, err := directory.ParseGrant(text)
		if err != nil {
			return
		}
		var decoded directory.Grant
		again, err := directory.ParseGrant(g.String())
		if err != nil || again != g || codec.Decode(codec.Encode(&g), &decoded) != nil || decoded != g {
			t.Errorf("%+v is printed as %s, and decodes as %+v", g, g, decoded)
		}
	})
}

func TestRightsThatContradictEachOtherAreRefused(t *testing.T) {
	f := newestFixture(t)
	put := func(x directory.Client) func() error {
		return func() error { return f.Run(&directory.PutClient{Client: x}) }
	}
	listed, prefixedAdmin := granted(t, 0, "a=read"), granted(t, 0, "a=admin")
	listed.Keyspaces, prefixedAdmin.Grants[0].Prefix = []string{"b"}, "p"
	f.refuses("turn those into grants", put(listed))
	f.refuses("turn those into grants", put(granted(t, directory.Write, "a=read")))
	f.refuses("whole keyspace", put(prefixedAdmin))
	f.refuses("reveal all keys", put(granted(t, directory.Proofs, "a=write")))
	f.refuses("reveal all keys", put(granted(t, directory.Backup, "*:p=read")))
	f.must(put(granted(t, directory.Proofs|directory.Backup, "*=read", "a:p=create"))())

	f.ForWholeKeyspaces(true)
	many := hosts(0, 2)
	many.Rights = directory.Create
	f.refuses("cannot enforce", func() error { return f.Run(many) })
	f.refuses("cannot enforce", put(granted(t, 0, "a:p=write")))
	f.refuses("cannot enforce", put(granted(t, 0, "a=create")))
	f.must(put(granted(t, 0, "a=write", "b=read"))())
}

func TestWritersGetAdminOnlyAtTheUpgrade(t *testing.T) {
	f := fixtureOfProtocol(t, protocol.V8)
	writer, reader := hosts(0, 1), hosts(1, 1)
	reader.Rights = 0
	f.must(f.Run(writer))
	f.must(f.Run(reader))
	for _, x := range []directory.Client{granted(t, 0, "a=read"), granted(t, directory.Create), granted(t, directory.Write|directory.Admin)} {
		f.refuses("needs protocol version 9", func() error { return f.Run(&directory.PutClient{Client: x}) })
	}
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V9}}))
	f.Activate()
	later := hosts(2, 1)
	f.must(f.Run(later))
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V9, Machine: 2}}))
	f.Activate()
	for command, want := range map[*directory.PutClients]machine.Right{writer: machine.RightAdmin, reader: machine.RightRead, later: machine.RightWrite} {
		if x := f.Policy().Client(command.Keys[0].Key); x.Level() != want {
			t.Errorf("%s has %v; want %v", x.Name, x.Level(), want)
		}
	}
}

func TestRevokedKeyKeepsItsName(t *testing.T) {
	f := newestFixture(t)
	first, second, other := hosts(0, 1), hosts(1, 1), hosts(2, 1)
	second.Keys[0].Name = "host-0"
	f.must(f.Run(first))
	f.must(f.Run(&directory.RevokeClient{Key: first.Keys[0].Key, Name: "host-0"}))
	f.must(f.Run(second))
	f.must(f.Run(other))
	f.publish()
	check := func(known directory.KnownClients, successor bool) {
		t.Helper()
		if !slices.Contains(known, directory.KnownClient{NamedKey: first.Keys[0], Former: true}) {
			t.Errorf("the revoked key is not among %+v", known)
		}
		if got := known.Named("host-0"); len(got) != 2 || !slices.Contains(got, directory.KnownClient{NamedKey: second.Keys[0], Former: successor}) {
			t.Errorf("the name has the keys %+v", got)
		}
	}
	check(f.source.KnownClients(), false)

	rows := struct{ machine.Rows }{storage.NewMemRows()} // without Peek, which sees only flushed rows
	for key, value := range f.store {
		rows.Set([]byte(key), value)
	}
	next := newestFixture(t) // whose genesis has none of the keys
	next.Found(next.founding, next.founding.FirstEpoch(), directory.RetiredKeys(rows))
	next.InheritNames(directory.ClientNames(rows))
	next.publish()
	check(next.source.KnownClients(), true)
	next.refuses("was retired", func() error { return next.Run(first) })
	next.must(next.Run(other))
}

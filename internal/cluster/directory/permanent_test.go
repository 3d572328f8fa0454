package directory_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func setPermanent(value string) *directory.Configure {
	return &directory.Configure{Name: directory.PermanentName, Value: value}
}

func restoreOf(target string, table bool, premise directory.RestorePremise) *directory.StageRestore {
	x := &directory.StageRestore{RestoreKeyspaces: directory.RestoreKeyspaces{Target: []byte(target), Source: []byte(target), Table: table}, Premise: premise}
	x.Keyspaces = append(x.Keyspaces, directory.KeyOf(x.Target))
	return x
}

func TestPermanentCoversKeyspacesWithTheirTables(t *testing.T) {
	x, err := directory.ParsePermanent("registry,k/tables/t/*,audit-*,registry")
	if err != nil || x != "audit-*,k/tables/t/*,registry" {
		t.Fatalf("got %q, %v", x, err)
	}
	for keyspace, want := range map[string]bool{"registry": true, "registry/tables": true, "registry/tables/t/abcdefghijkl-0": true, "audit-1": true,
		"k/tables/t/": true, "k": false, "k/tables/u/": false, "registry2": false, "registry/other": false} {
		if x.Covers([]byte(keyspace)) != want {
			t.Errorf("%s is permanent: %t", keyspace, !want)
		}
	}
	if beyond := x.Beyond("audit-1,k,reg*"); !slices.Equal(beyond, []string{"audit-*"}) {
		t.Errorf("only %q go beyond", beyond)
	}
	for _, bad := range []string{",", "a,", "a, b", "a*b", "a\n", strings.Repeat("a", codec.MaxText+1), "k/tables/t/", "k/tables/t/abcdefghijkl-0", "k/tables/t/a*"} {
		if _, err := directory.ParsePermanent(bad); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func FuzzPermanent(f *testing.F) {
	f.Add("registry,k/tables/t/*")
	f.Fuzz(func(t *testing.T, value string) {
		var x directory.Permanent
		var err error
		allocs.Check(t, len(value), allocs.Default, func() { x, err = directory.ParsePermanent(value) })
		if again, failed := directory.ParsePermanent(string(x)); err == nil && (failed != nil || again != x || len(x.Beyond(x)) > 0) {
			t.Errorf("%q gives %q, and then %q, %v", value, x, again, failed)
		}
	})
}

func TestOperatorsMustLiftPermanenceBeforeTheyDeleteOrRestore(t *testing.T) {
	f := newestFixture(t)
	f.must(f.Run(setPermanent("registry")))
	f.must(f.Run(&directory.Configure{Name: directory.QuotaSetting + "registry", Value: "1GiB"}))
	f.publish()
	if got := f.source.Policy; got.Permanent != "registry" || !slices.Equal(codec.Encode(got), codec.Encode(f.Policy())) {
		t.Fatalf("a copy has the policy %+v", got)
	}
	destructive := []directory.Command{
		&directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("registry")},
		&directory.RunTask{Kind: directory.DeleteKeyspace, Keyspace: []byte("registry/tables/t/")},
		restoreOf("registry", false, directory.NoPremise),
		restoreOf("registry/tables/t/", true, directory.SameAccess),
		&restoreOf("registry", false, directory.NoPremise).RestoreKeyspaces,
		&restoreOf("reg", true, directory.NoPremise).RestoreKeyspaces,
	}
	for _, c := range destructive {
		f.refuses("is permanent", func() error { return f.Run(c) })
	}
	f.must(f.Run(&directory.RunTask{Kind: directory.ResetAccess, Keyspace: []byte("registry")}))
	f.must(f.Run(restoreOf("registry", false, directory.EmptyTarget)))
	f.must(f.Run(setPermanent("")))
	for _, c := range destructive {
		f.must(f.Run(c))
	}
}

func TestKeyspaceDoesNotBecomePermanentUnderAnApprovedRestore(t *testing.T) {
	staged := restoreOf("registry", false, directory.NoPremise)
	for _, restore := range []directory.Command{staged, &staged.RestoreKeyspaces} {
		f := newestFixture(t)
		f.must(f.Run(restore))
		f.refuses("is approved", func() error { return f.Run(setPermanent("registry")) })
		f.must(f.Run(setPermanent("other")))
	}
}

func TestPermanentNeedsItsProtocol(t *testing.T) {
	f := fixtureOfProtocol(t, protocol.Permanence.Since()-1)
	f.refuses("unknown setting", func() error { return f.Run(setPermanent("registry")) })
}

func TestOtherMachinesHaveNoPermanentKeyspaces(t *testing.T) {
	f := newestFixture(t)
	f.ForWholeKeyspaces(true)
	f.refuses("state machine cannot", func() error { return f.Run(setPermanent("registry")) })
	f.must(f.Run(setPermanent("")))
}

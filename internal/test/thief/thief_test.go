package thief

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// operations returns the exported types of package kv that have both methods of kv.Op.
func operations(t *testing.T) (names []string) {
	const dir = "../../../kv"
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	methods := map[string]bool{}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), ".go") || strings.HasSuffix(e.Name(), "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(dir, e.Name()), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || f.Recv == nil {
				continue
			}
			if receiver, ok := f.Recv.List[0].Type.(*ast.Ident); ok && receiver.IsExported() {
				methods[receiver.Name+"."+f.Name.Name] = true
				names = append(names, receiver.Name)
			}
		}
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !methods[name+".Encode"] || !methods[name+".encode"] })
}

func TestEveryOperationHasJoined(t *testing.T) {
	names := operations(t)
	for _, name := range names {
		if !slices.ContainsFunc(kinds, func(k kind) bool { return k.name == name }) {
			t.Errorf("a stolen key never sends kv.%s; add it to kinds, and say in kv/grants.go which right it needs", name)
		}
	}
	if len(names) != len(kinds) {
		t.Errorf("package kv has %d operations, and there are %d kinds", len(names), len(kinds))
	}
	if verbs <= int(kv.LogoutAll) {
		t.Errorf("only %d verbs are drawn", verbs)
	}
}

// noteFields records, for each field of the operations within a value, whether it has ever been set.
func noteFields(v reflect.Value, set map[string]bool) {
	if v.Kind() == reflect.Interface && !v.IsNil() {
		noteFields(v.Elem(), set)
	}
	if v.Kind() != reflect.Struct || !v.Type().Implements(reflect.TypeFor[kv.Op]()) {
		return
	}
	for field, value := range v.Fields() {
		name := v.Type().Name() + "." + field.Name
		set[name] = set[name] || !value.IsZero()
		noteFields(value, set)
	}
}

// A new option of an old operation can read or change as much as a new operation.
func TestEveryOptionHasJoined(t *testing.T) {
	x, set := New(1, auth.PublicKey{1}, []string{"*"}, []string{"k", "k/tables/t/abcdefghijkl-0"}), map[string]bool{}
	x.Victims("k", 0)
	for i := range 100 * Kinds() {
		for _, r := range x.Draw(i, 1e12) {
			noteFields(reflect.ValueOf(r.Op), set)
		}
	}
	for name, drawn := range set {
		if !drawn && !strings.HasSuffix(name, ".Signature") { // the thief can make no valid one
			t.Errorf("a stolen key never sets kv.%s; draw it in draws.go", name)
		}
	}
}

// A malformed operation never reaches the check of grants.
func TestDrawsAreWellFormed(t *testing.T) {
	x := New(1, auth.PublicKey{1}, []string{"*"}, []string{"k", "k/tables/t/abcdefghijkl-0"})
	x.Victims("k", 0)
	for i := range 100 * Kinds() {
		requests := x.Draw(i, 1e12)
		if got, want := fmt.Sprintf("%T", requests[0].Op), "kv."+kinds[i%Kinds()].name; got != want {
			t.Fatalf("the draw of %s is a %s", want, got)
		}
		for _, r := range requests {
			if _, err := (kv.Machine{}).Inspect(r.Op.Encode()); err != nil {
				t.Fatalf("%T %+v: %v", r.Op, r.Op, err)
			}
		}
	}
}

func TestChecksNoticeWhatExceedsTheGrants(t *testing.T) {
	x := &Thief{Client: directory.Client{Grants: []directory.Grant{{Keyspaces: "k", Prefix: "a/", Right: machine.RightCreate}}}}
	created := kv.KV{Key: []byte("a/1"), Version: 1}
	leased, replaced := created, created
	leased.Lease, replaced.Version = 1, 2
	if err := x.Judge("k/tables/t/abcdefghijkl-0", kv.Event{KV: created}); err != nil {
		t.Error(err)
	}
	for _, e := range []kv.Event{{KV: leased}, {KV: replaced}, {KV: created, Deleted: true}, {KV: kv.KV{Key: []byte("b/1"), Version: 1}}} {
		if x.Judge("k", e) == nil {
			t.Errorf("%+v passes", e)
		}
	}
	if x.Overhear([]byte(Secret("k", "a/1"))) != nil || x.Permitted != 1 || x.Overhear([]byte(Secret("k2", "a/1"))) == nil {
		t.Error("Overhear does not follow the grants")
	}
}

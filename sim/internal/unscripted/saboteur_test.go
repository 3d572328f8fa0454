package unscripted

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/sim/internal/idealsig"
)

var fourMembers = &message.Config{Members: []auth.PublicKey{{1}, {2}, {3}, {4}}, Params: message.Defaults()}

func newSaboteur(seed uint64) *Saboteur {
	s := NewSaboteur(seeded{rand.New(rand.NewPCG(seed, 0))}, idealsig.Signer{Key: fourMembers.Members[2]}, 0)
	s.Seat(fourMembers, 2)
	return s
}

// Each action must hit a kind while it spares another receiver, another kind, and a later frame.
func TestEveryKindIsSabotagedSelectively(t *testing.T) {
	all, s := specimens(fourMembers, 2, nil), newSaboteur(1)
	if kinds := slices.Compact(slices.Sorted(slices.Values(Kinds()))); len(kinds) != len(all) || kinds[0] == "" {
		t.Fatalf("%d messages have the kinds %q", len(all), kinds)
	}
	for i, f := range all {
		missing := []Action{Drops, Delays, Changes}
		for try := 0; len(missing) > 0 && try < 5000; try++ {
			s.beginEra(0)
			treat := func(to byte, f *wire.Frame) Deed { return s.Treat(0, auth.PublicKey{to}, f) }
			d := treat(1, f)
			spared := slices.Contains(missing, d.Action) &&
				treat(2, f).Action == Passes && treat(1, all[(i+1)%len(all)]).Action == Passes && treat(1, f).Action == Passes
			done := map[Action]bool{Drops: d.Frame == nil, Delays: d.DelayMillis > 0, Changes: d.Frame != nil && d.Frame.Digest() != f.Digest()}
			missing = slices.DeleteFunc(missing, func(a Action) bool { return spared && a == d.Action && done[a] })
		}
		if len(missing) > 0 {
			t.Errorf("no liar %v a %s; teach this package its layout", missing, KindOf(f))
		}
	}
}

// headers lists each place at which the product gives a frame its kind.
var headers = []string{
	// These frames cross links.
	"internal/pbft/message uint8(kind)", "internal/cluster/control Kind", "internal/state/subscription Kind",
	// These are signed statements, which are stored or nested in a message.
	"internal/base/auth kindDelegation", "internal/cluster/control kind", "internal/cluster/directory kind", "internal/cluster/files kindRecovery",
	"internal/cluster/protocol kind", "internal/cluster/placement kindChange",
}

// A new message in one of the tables needs no change here. A new family of frames does.
func TestEveryFamilyOfFramesIsKnown(t *testing.T) {
	root, found := os.DirFS("../../.."), map[string]bool{}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (slices.Contains([]string{".git", "sim", "internal/lab", "internal/test"}, name) || strings.HasSuffix(name, "test")):
			return fs.SkipDir
		case d.IsDir() || path.Ext(name) != ".go" || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		kinds, err := kindsInHeaders(root, name)
		for _, kind := range kinds {
			found[path.Dir(name)+" "+kind] = true
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for place := range found {
		if !slices.Contains(headers, place) {
			t.Errorf("%s is a new kind of frame; if nodes send it, add it to KindOf, specimens and Saboteur.change, and then list it here", place)
		}
	}
	for _, place := range headers {
		if !found[place] {
			t.Errorf("%s is no longer in the source", place)
		}
	}
}

// kindsInHeaders returns the expression for Kind in each wire.Header that a file builds.
func kindsInHeaders(root fs.FS, name string) (kinds []string, err error) {
	source, err := fs.ReadFile(root, name)
	if err != nil || !strings.Contains(string(source), "wire.Header{") {
		return nil, err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for node := range ast.Preorder(file) {
		if header, ok := node.(*ast.CompositeLit); ok && header.Type != nil && types.ExprString(header.Type) == "wire.Header" {
			for _, element := range header.Elts {
				if field, ok := element.(*ast.KeyValueExpr); ok && types.ExprString(field.Key) == "Kind" {
					kinds = append(kinds, types.ExprString(field.Value))
				}
			}
		}
	}
	return kinds, nil
}

type zeros struct{}

func (zeros) Choose(int) int { return 0 }

// Shrinking a failed run relies on this.
func TestTameChoicesLeaveFramesAlone(t *testing.T) {
	s := NewSaboteur(zeros{}, nil, 0)
	for _, f := range specimens(fourMembers, 2, nil) {
		if d := s.Treat(0, auth.PublicKey{1}, f); d != (Deed{Action: Passes, Frame: f}) {
			t.Errorf("it %s a %s", d.Action, KindOf(f))
		}
	}
}

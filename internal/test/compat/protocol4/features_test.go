package protocol4

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat/governed"
	"github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// Each feature has a workload of its name, and a mutant that turns the feature off to show that
// this workload depends on it.
func TestEveryFeatureIsPinned(t *testing.T) {
	const mutantsFile = "sim/mutants/checks/protocol4.txt"
	mutants, err := os.ReadFile(filepath.Join(testcluster.Source(t), mutantsFile))
	if err != nil {
		t.Fatal(err)
	}
	_, workloads := governed.Version4()
	for _, name := range featureNames(t) {
		if !slices.ContainsFunc(workloads, func(w workload.Workload) bool { return w.Name == name }) {
			t.Errorf("feature %s has no workload; version 4 is frozen, so a new feature belongs to a later one", name)
		}
		rows := "TestGolden$/" + name + "$\nbefore return max( => if f == " + name + " { return false }\n"
		if !strings.Contains(string(mutants), rows) {
			t.Errorf("feature %s has no mutant in %s", name, mutantsFile)
		}
	}
}

// featureNames returns the constants of the declarations whose first value is derived from V4.
func featureNames(t *testing.T) (names []string) {
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(testcluster.Source(t), "internal/cluster/protocol/feature.go"), nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, decl := range file.Decls {
		d, ok := decl.(*ast.GenDecl)
		if !ok || d.Tok != token.CONST || !strings.Contains(types.ExprString(d.Specs[0].(*ast.ValueSpec).Values[0]), "V4") {
			continue
		}
		for _, spec := range d.Specs {
			names = append(names, spec.(*ast.ValueSpec).Names[0].Name)
		}
	}
	if len(names) == 0 {
		t.Fatal("feature.go lists no feature of version 4")
	}
	return names
}

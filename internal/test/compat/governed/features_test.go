package governed

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat/workload"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// Each feature has a workload of its name, and a mutant that turns the feature off to show that
// this workload depends on it.
func TestEveryFeatureIsPinned(t *testing.T) {
	for _, pinned := range []func() (workload.Version, []workload.Workload){Version4, Version5, Version6, Version7} {
		version, workloads := pinned()
		checkFeatures(t, version.Number, workloads)
	}
}

func checkFeatures(t *testing.T, version int, workloads []workload.Workload) {
	mutantsFile := fmt.Sprintf("sim/mutants/checks/protocol%d.txt", version)
	mutants, err := os.ReadFile(filepath.Join(testcluster.Source(t), mutantsFile))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range featureNames(t, version) {
		if !slices.ContainsFunc(workloads, func(w workload.Workload) bool { return w.Name == name }) {
			t.Errorf("feature %s has no workload; version %d is frozen, so a new feature belongs to a later one", name, version)
		}
		rows := fmt.Sprintf("protocol%d TestGolden$/%s$\nbefore return max( => if f == %[2]s { return false }\n", version, name)
		if !strings.Contains(string(mutants), rows) {
			t.Errorf("feature %s has no mutant in %s", name, mutantsFile)
		}
	}
}

// featureNames returns the constants of the declarations whose first value is derived from a version.
func featureNames(t *testing.T, version int) (names []string) {
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(testcluster.Source(t), "internal/cluster/protocol/feature.go"), nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, decl := range file.Decls {
		d, ok := decl.(*ast.GenDecl)
		if !ok || d.Tok != token.CONST || !strings.Contains(types.ExprString(d.Specs[0].(*ast.ValueSpec).Values[0]), fmt.Sprint("V", version)) {
			continue
		}
		for _, spec := range d.Specs {
			names = append(names, spec.(*ast.ValueSpec).Names[0].Name)
		}
	}
	if len(names) == 0 {
		t.Fatalf("feature.go lists no feature of version %d", version)
	}
	return names
}

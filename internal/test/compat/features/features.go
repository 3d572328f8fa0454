package features

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

// File declares the features. Its path is relative to the repository's root.
const File = "internal/cluster/protocol/feature.go"

// The versions whose features each have a workload of their name. The last is the newest that is frozen.
const (
	FirstPinned = 4
	LastPinned  = 8
)

// Names returns the constants of the declarations whose first value is derived from a version.
func Names(t testing.TB, root string, version int) (names []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, File), nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, decl := range file.Decls {
		d, ok := decl.(*ast.GenDecl)
		if !ok || d.Tok != token.CONST || !strings.HasPrefix(types.ExprString(d.Specs[0].(*ast.ValueSpec).Values[0]), fmt.Sprintf("V%d ", version)) {
			continue
		}
		for _, spec := range d.Specs {
			names = append(names, spec.(*ast.ValueSpec).Names[0].Name)
		}
	}
	if len(names) == 0 {
		t.Fatalf("%s lists no feature of version %d", File, version)
	}
	return names
}

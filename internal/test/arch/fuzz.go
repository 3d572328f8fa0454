package arch

import (
	"go/ast"
	"strings"
)

// CheckFuzzTargets reports the fuzz targets that do not limit what their decoder allocates.
// Those of the examples may import nothing internal, so examples.FuzzAllocation does it for them.
func CheckFuzzTargets(t *Tree) (bad []string) {
	for _, f := range t.Files {
		if isExample(f) {
			continue
		}
		for _, decl := range f.Syntax.Decls {
			if target, ok := decl.(*ast.FuncDecl); ok && f.Test && strings.HasPrefix(target.Name.Name, "Fuzz") && !usesAllocs(target) {
				bad = append(bad, t.complain(target.Pos(), "%s does not limit allocation; call allocs.Decoder or allocs.Check", target.Name.Name))
			}
		}
	}
	return bad
}

func usesAllocs(target *ast.FuncDecl) bool {
	for node := range ast.Preorder(target) {
		if name, ok := node.(*ast.Ident); ok && name.Name == "allocs" {
			return true
		}
	}
	return false
}

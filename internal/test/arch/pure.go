package arch

import (
	"go/ast"
	"go/token"
	"slices"
	"strconv"
)

// CheckPure reports what would make a pure room's behaviour depend on anything but
// its inputs. Iteration over maps is CheckMaps' business, and depguard checks the
// imports from outside this module.
func CheckPure(t *Tree) []string {
	var bad []string
	for _, f := range t.Files {
		room := Room(f.Dir)
		if f.Test || !t.pure(f.Dir) {
			continue
		}
		for _, spec := range f.Syntax.Imports {
			importPath, _ := strconv.Unquote(spec.Path.Value)
			dir, own := ownDir(importPath)
			crashableDisk := room == "sim" && dir == "internal/state/storage"
			checksMachineType := f.Path == "sim/service.go" && dir == "internal/base/embedding" // before any run
			examinesMachine := f.Path == "sim/service.go" && dir == "internal/base/isolate"     // after a run, or to end it
			if own && !t.pure(dir) && !crashableDisk && !checksMachineType && !examinesMachine {
				bad = append(bad, t.complain(spec.Pos(), "%s is pure and may not import %q; see the list in .golangci.yml", room, importPath))
			}
		}
		ast.Inspect(f.Syntax, func(n ast.Node) bool {
			if what := impure(n); what != "" {
				bad = append(bad, t.complain(n.Pos(), "%s is pure and may not use %s", room, what))
			}
			return true
		})
	}
	return bad
}

// timeValues are the names of package time that read no clock.
var timeValues = []string{"Time", "Unix", "Duration", "Nanosecond", "Microsecond", "Millisecond", "Second", "Minute", "Hour"}

// impure names the construct that n is, if it is one that pure rooms do without.
func impure(n ast.Node) string {
	switch n := n.(type) {
	case *ast.GoStmt:
		return "a go statement"
	case *ast.SelectStmt:
		return "select"
	case *ast.ChanType:
		return "channels"
	case *ast.SendStmt:
		return "a channel send"
	case *ast.UnaryExpr:
		if n.Op == token.ARROW {
			return "a channel receive"
		}
	case *ast.SelectorExpr:
		if pkg, ok := n.X.(*ast.Ident); ok && pkg.Name == "time" && pkg.Obj == nil && !slices.Contains(timeValues, n.Sel.Name) {
			return "time." + n.Sel.Name
		}
	case *ast.Ident:
		switch n.Name {
		case "float32", "float64", "complex64", "complex128":
			return n.Name
		}
	}
	return ""
}

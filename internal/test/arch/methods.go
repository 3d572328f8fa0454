package arch

import (
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"slices"
	"strings"
)

const maxMethods = 80

// CheckMethods reports the types with more than maxMethods methods outside tests, unless large has their
// present number under a name such as "kv.store". That number may only shrink, so a stale one is reported too.
func CheckMethods(t *Tree, large map[string]int) (bad []string) {
	counts := map[string]int{}
	for name := range large {
		counts[name] = 0
	}
	seen := map[[2]string]bool{} // files for different systems declare the same method
	for _, f := range t.Files {
		for _, decl := range f.Syntax.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && fn.Recv != nil && !f.Test {
				name := f.Dir + "." + receiverType(fn)
				if method := [2]string{name, fn.Name.Name}; !seen[method] {
					seen[method] = true
					counts[name]++
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		count := counts[name]
		switch allowed, listed := large[name]; {
		case count > max(allowed, maxMethods):
			bad = append(bad, fmt.Sprintf("%s: has %d methods, %d allowed; give the new job a type of its own",
				name, count, max(allowed, maxMethods)))
		case listed && count <= maxMethods:
			bad = append(bad, fmt.Sprintf("%s: has only %d methods; delete it from largeTypes", name, count))
		case count < allowed:
			bad = append(bad, fmt.Sprintf("%s: has only %d methods; lower its number in largeTypes", name, count))
		}
	}
	return bad
}

func receiverType(method *ast.FuncDecl) string {
	name, _, _ := strings.Cut(strings.Trim(types.ExprString(method.Recv.List[0].Type), "(*)"), "[")
	return name
}

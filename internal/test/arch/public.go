package arch

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// public are the packages that users import. What they export is a promise; see CONTRIBUTING.md.
var public = []string{
	"client", "kv", "gateway", "node", "node/s3", "machine", "sim",
	"service", "service/servicecli", "service/servicetest",
}

// CheckPublic reports packages that a program outside the module could import although they are not
// for users, and examples that import what such a program cannot.
func CheckPublic(t *Tree) (bad []string) {
	for _, f := range t.Files {
		switch {
		case isExample(f):
			bad = append(bad, internalImports(t, f)...)
		case f.Test, isInternal(f.Dir), slices.Contains(public, f.Dir):
		case strings.HasPrefix(f.Dir, "cmd/"), f.Dir == "sim/mutants": // programs, and tests that run them
		default:
			bad = append(bad, fmt.Sprintf("%s:1: users can import this package; move it under internal, "+
				"or list it in internal/test/arch/public.go and ARCHITECTURE.md", f.Path))
		}
	}
	return bad
}

// isExample reports whether users may copy a file. Those directly in examples test the programs below.
func isExample(f *File) bool { return strings.HasPrefix(f.Dir, "examples/") }

func isInternal(dir string) bool { return slices.Contains(strings.Split(dir, "/"), "internal") }

func internalImports(t *Tree, f *File) (bad []string) {
	for _, spec := range f.Syntax.Imports {
		importPath, _ := strconv.Unquote(spec.Path.Value)
		if dir, own := ownDir(importPath); own && isInternal(dir) {
			bad = append(bad, t.complain(spec.Pos(), "an example imports %s, so a copy of it would not build", dir))
		}
	}
	return bad
}

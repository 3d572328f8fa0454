package mutants

import (
	"fmt"
	"go/ast"
	"path"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/test/overlay"
)

const plantedDeclarations = `
import "os"

var plantedBug = os.Getenv("PLANTED_BUG")

func plantedSwap[T any](active bool, right, wrong T) T {
	if active {
		return wrong
	}
	return right
}
`

// patch returns the change behind the switch id, unless it replaces text.
func (c change) patch(id string) overlay.Patch {
	p, on, off := overlay.Patch{Start: c.start, End: c.end}, fmt.Sprintf("plantedBug == %q", id), fmt.Sprintf("plantedBug != %q", id)
	switch c.verb {
	case "never":
		p.Before, p.After = "("+off+" && (", "))"
	case "always":
		p.Before, p.After = "("+on+" || (", "))"
	case "swap":
		p.Before, p.After = "plantedSwap("+on+", ", ", "+c.with+")"
	case "skip":
		p.Before, p.After = "if "+off+" { ", " }"
		if c.simple {
			p.Before, p.After = "func() { "+p.Before, " } }()"
		}
	case "before":
		p.Before, p.End = "if "+on+" { "+c.with+" }; ", len(c.source.text) // outside of all that start here
	default:
		p.Before, p.Replaces = c.with, true
	}
	return p
}

// detour makes a function run a patched copy of its body while the switch is on. That puts
// any replacement of text behind a switch. A line directive keeps the original's line numbers.
func (f *sourceFile) detour(function *ast.FuncDecl, id string, patches []overlay.Patch) overlay.Patch {
	start, end := f.span(function.Body)
	body := overlay.Apply(f.text, start, end, patches)
	call := "func() " + body + "(); return"
	if results := function.Type.Results; results != nil {
		call = "return func() " + f.quote(results) + " " + body + "()"
	}
	line := 1 + strings.Count(f.text[:start], "\n")
	return overlay.Patch{Start: start + 1, End: end, Before: fmt.Sprintf(" if plantedBug == %q { %s }; /*line :%d:1*/", id, call, line)}
}

// needsOwnBuild reports whether the mutant changes a declaration, which no switch can do.
func (m mutant) needsOwnBuild() bool {
	return slices.ContainsFunc(m.changes, func(c change) bool { return c.enclosing() == nil })
}

type patchSet map[*sourceFile][]overlay.Patch

func (m mutant) patches() patchSet {
	set := patchSet{}
	for _, c := range m.changes {
		set[c.source] = append(set[c.source], c.patch(m.id()))
	}
	return set
}

// sharedPatches puts all mutants that need no build of their own behind their switches.
func sharedPatches(all []mutant) patchSet {
	set := patchSet{}
	for _, m := range slices.DeleteFunc(slices.Clone(all), mutant.needsOwnBuild) {
		for _, c := range m.changes {
			p := c.patch(m.id())
			if p.Replaces {
				p = c.source.detour(c.enclosing(), m.id(), m.patches()[c.source])
			}
			set[c.source] = append(set[c.source], p)
		}
	}
	return set
}

// files returns the contents of an overlay, by path from the module's root.
func (s patchSet) files() map[string]string {
	files := map[string]string{}
	for f, patches := range s {
		files[f.name] = overlay.Apply(f.text, 0, len(f.text), patches)
		files[path.Join(path.Dir(f.name), "planted_bug.go")] = "package " + f.syntax.Name.Name + plantedDeclarations
	}
	return files
}

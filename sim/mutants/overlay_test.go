package mutants

import (
	"cmp"
	"fmt"
	"go/ast"
	"path"
	"slices"
	"strings"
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

// patch puts text around the bytes from start to end, or in their place.
type patch struct {
	start, end    int
	before, after string
	replaces      bool
}

// patch returns the change behind the switch id, unless it replaces text.
func (c change) patch(id string) patch {
	p, on, off := patch{start: c.start, end: c.end}, fmt.Sprintf("plantedBug == %q", id), fmt.Sprintf("plantedBug != %q", id)
	switch c.verb {
	case "never":
		p.before, p.after = "("+off+" && (", "))"
	case "always":
		p.before, p.after = "("+on+" || (", "))"
	case "swap":
		p.before, p.after = "plantedSwap("+on+", ", ", "+c.with+")"
	case "skip":
		p.before, p.after = "if "+off+" { ", " }"
		if c.simple {
			p.before, p.after = "func() { "+p.before, " } }()"
		}
	case "before":
		p.before, p.end = "if "+on+" { "+c.with+" }; ", len(c.source.text) // outside of all that start here
	default:
		p.before, p.replaces = c.with, true
	}
	return p
}

// patched returns the text from start to end with the patches, which may nest.
func (f *sourceFile) patched(start, end int, patches []patch) string {
	outerFirst := func(a, b patch) int { return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.end, a.end)) }
	opening, closing, resume := map[int]string{}, map[int]string{}, map[int]int{}
	for _, p := range slices.SortedStableFunc(slices.Values(patches), outerFirst) {
		opening[p.start], closing[p.end] = opening[p.start]+p.before, p.after+closing[p.end]
		if p.replaces {
			resume[p.start] = p.end
		}
	}
	var out strings.Builder
	for at := start; at < end; at = max(at+1, resume[at]) {
		out.WriteString(closing[at] + opening[at])
		if resume[at] == 0 {
			out.WriteByte(f.text[at])
		}
	}
	return out.String()
}

// detour makes a function run a patched copy of its body while the switch is on. That puts
// any replacement of text behind a switch. A line directive keeps the original's line numbers.
func (f *sourceFile) detour(function *ast.FuncDecl, id string, patches []patch) patch {
	start, end := f.span(function.Body)
	body := f.patched(start, end, patches)
	call := "func() " + body + "(); return"
	if results := function.Type.Results; results != nil {
		call = "return func() " + f.quote(results) + " " + body + "()"
	}
	line := 1 + strings.Count(f.text[:start], "\n")
	return patch{start: start + 1, end: end, before: fmt.Sprintf(" if plantedBug == %q { %s }; /*line :%d:1*/", id, call, line)}
}

// needsOwnBuild reports whether the mutant changes a declaration, which no switch can do.
func (m mutant) needsOwnBuild() bool {
	return slices.ContainsFunc(m.changes, func(c change) bool { return c.enclosing() == nil })
}

type patchSet map[*sourceFile][]patch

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
			if p.replaces {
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
		files[f.name] = f.patched(0, len(f.text), patches)
		files[path.Join(path.Dir(f.name), "planted_bug.go")] = "package " + f.syntax.Name.Name + plantedDeclarations
	}
	return files
}

package arch

import (
	"fmt"
	"go/ast"
	"path"
	"regexp"
	"slices"
	"strings"
)

// CheckPackageComments reports package comments outside doc.go, or for commands
// outside main.go. revive reports the packages that have none.
func CheckPackageComments(t *Tree) []string {
	var bad []string
	for _, f := range t.Files {
		home := path.Join(f.Dir, "doc.go")
		if f.Syntax.Name.Name == "main" {
			home = path.Join(f.Dir, "main.go")
		}
		onlyTests := !slices.ContainsFunc(t.In(f.Dir), func(f *File) bool { return !f.Test })
		if f.Path != home && f.Syntax.Doc.Text() != "" && !onlyTests {
			bad = append(bad, fmt.Sprintf("%s:1: has a package comment; the only one stands in %s", f.Path, home))
		}
	}
	return bad
}

var (
	later  = regexp.MustCompile(`\b(TODO|FIXME|XXX)\b`)
	issue  = regexp.MustCompile(`#[0-9]+`)
	cited  = regexp.MustCompile(`\[([ID][0-9]+)\]`)
	invRow = regexp.MustCompile(`(?m)^\| (I[0-9]+) `)
	ruleAt = regexp.MustCompile(`(?m)^- \*\*(D[0-9]+)\*\*`)
)

// CheckComments reports promises without an issue's number. godox sees only those
// that start a line.
func CheckComments(t *Tree) []string {
	var bad []string
	eachCommentLine(t, func(c *ast.Comment, line string) {
		if word := later.FindString(line); word != "" && !issue.MatchString(line) {
			bad = append(bad, t.complain(c.Pos(), "%s without the number of an issue (#N)", word))
		}
	})
	return bad
}

// protocol is the directory whose pages define invariants and rules.
const protocol = "docs/internals/protocol"

// CheckCitations reports a protocol page that does not define I1 to I12 and D1 to
// D6 once each, and citations of the form [I4] or [D3] in Go comments that name
// nothing.
func CheckCitations(t *Tree) []string {
	var bad []string
	defined := map[string]int{}
	for _, re := range []*regexp.Regexp{invRow, ruleAt} {
		for _, m := range re.FindAllStringSubmatch(t.texts[protocol+"/README.md"]+t.texts[protocol+"/durability.md"], -1) {
			defined[m[1]]++
		}
	}
	for prefix, last := range map[string]int{"I": 12, "D": 6} {
		for i := 1; i <= last; i++ {
			if name := fmt.Sprint(prefix, i); defined[name] != 1 {
				bad = append(bad, fmt.Sprintf("%s:1: defines %s %d times, not once", protocol, name, defined[name]))
			}
		}
	}
	eachCommentLine(t, func(c *ast.Comment, line string) {
		for _, m := range cited.FindAllStringSubmatch(line, -1) {
			if defined[m[1]] == 0 {
				bad = append(bad, t.complain(c.Pos(), "cites [%s], which %s does not define", m[1], protocol))
			}
		}
	})
	slices.Sort(bad)
	return bad
}

func eachCommentLine(t *Tree, visit func(c *ast.Comment, line string)) {
	for _, f := range t.Files {
		for _, group := range f.Syntax.Comments {
			for _, c := range group.List {
				for line := range strings.Lines(c.Text) {
					visit(c, line)
				}
			}
		}
	}
}

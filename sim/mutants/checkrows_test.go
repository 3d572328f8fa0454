package mutants

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// checkRow is a row of a file in checks/. The format is in docs/internals/testing.md#mutants.
type checkRow struct {
	where          string // file and line of the row
	file, function string
	pkg, tests     string // that must fail

	verb, text string
	occurrence int    // from 1; 0: the text occurs once
	each       bool   // the row stands for each operand of the text
	with       string // the other value of a swap
	redundant  string // why no test can fail
}

// readCheckRows reads all files of rows.
func readCheckRows(t *testing.T) (rows []checkRow) {
	names, _ := filepath.Glob("checks/*.txt") // the pattern is valid
	for _, name := range names {
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		var scope checkRow
		for i, line := range strings.Split(string(content), "\n") {
			scope.where = fmt.Sprintf("%s:%d", filepath.ToSlash(name), i+1)
			switch verb, rest, _ := strings.Cut(oneLine(line), " "); {
			case verb == "" || verb[0] == '#':
			case verb == "file":
				scope = checkRow{file: rest, pkg: "./" + path.Dir(rest)}
			case verb == "func":
				scope.function = rest
			case verb == "by":
				scope.pkg, scope.tests, _ = strings.Cut(rest, " ")
			default:
				rows = append(rows, scope.parse(verb, rest))
			}
		}
	}
	return rows
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

func (r checkRow) parse(verb, rest string) checkRow {
	verb, occurrence, _ := strings.Cut(verb, "#")
	r.occurrence, _ = strconv.Atoi(occurrence)
	rest, r.redundant, _ = strings.Cut(rest, " // redundant: ")
	rest, r.each = strings.CutPrefix(rest, "each ")
	r.text, r.with, _ = strings.Cut(rest, " => ")
	r.verb = verb
	return r
}

// removal is one mutant: the bytes from start to end of a file, behind a switch.
type removal struct {
	checkRow
	start, end int
	simple     bool // a call or an assignment, which may stand in the header of an if
}

func (m removal) id() string { return fmt.Sprint(m.where, "@", m.start) }

func (m removal) String() string {
	return fmt.Sprintf("%s: %s: %s %s", m.where, m.file, m.verb, m.text)
}

// brackets returns what goes before and after the text.
func (m removal) brackets() (before, after string) {
	switch m.verb {
	case "never":
		return fmt.Sprintf("(plantedBug != %q && (", m.id()), "))"
	case "always":
		return fmt.Sprintf("(plantedBug == %q || (", m.id()), "))"
	case "skip":
		if m.simple {
			return fmt.Sprintf("func() { if plantedBug != %q { ", m.id()), " } }()"
		}
		return fmt.Sprintf("if plantedBug != %q { ", m.id()), " }"
	}
	return fmt.Sprintf("plantedSwap(plantedBug == %q, ", m.id()), ", " + m.with + ")"
}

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

// sourceFile is a parsed file of the product.
type sourceFile struct {
	text     string
	syntax   *ast.File
	removals []removal
}

func parseSource(name string) (*sourceFile, error) {
	text, err := os.ReadFile(filepath.Join(moduleRoot, name))
	if err != nil {
		return nil, err
	}
	syntax, err := parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
	return &sourceFile{text: string(text), syntax: syntax}, err
}

func (f *sourceFile) span(n ast.Node) (start, end int) {
	return int(n.Pos() - f.syntax.FileStart), int(n.End() - f.syntax.FileStart)
}

func (f *sourceFile) quote(n ast.Node) string {
	start, end := f.span(n)
	return oneLine(f.text[start:end])
}

// find returns the statements or the values that have a row's text, in source order.
func (f *sourceFile) find(r checkRow) (found []ast.Node) {
	var names []ast.Expr // that are assigned or selected, and so are no values
	ast.Inspect(f.syntax, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			return r.function == "" || n.Name.Name == r.function
		case *ast.GenDecl, *ast.FuncType:
			return false
		case *ast.AssignStmt:
			names = append(names, n.Lhs...)
		case *ast.SelectorExpr:
			names = append(names, n.Sel)
		}
		_, statement := n.(ast.Stmt)
		if x, value := n.(ast.Expr); (r.verb == "skip" && statement || r.verb != "skip" && value && !slices.Contains(names, x)) && f.quote(n) == r.text {
			found = append(found, n)
		}
		return true
	})
	return found
}

// operands splits a chain of one operator.
func operands(n ast.Node, op token.Token) []ast.Node {
	if x, ok := n.(*ast.BinaryExpr); ok && x.Op == op {
		return append(operands(x.X, op), operands(x.Y, op)...)
	}
	return []ast.Node{n}
}

// add locates a row in the file.
func (f *sourceFile) add(r checkRow) error {
	splitAt, known := map[string]token.Token{"never": token.LOR, "always": token.LAND, "skip": token.ILLEGAL, "swap": token.ILLEGAL}[r.verb]
	if !known || (r.verb == "swap") != (r.with != "") {
		return fmt.Errorf("a row is `never X`, `always X`, `skip X` or `swap X => Y`, not %q", r.verb+" "+r.text)
	}
	found := f.find(r)
	if len(found) < max(r.occurrence, 1) || r.occurrence == 0 && len(found) > 1 {
		return fmt.Errorf("%s %s has %q %d times; update the row", r.file, r.function, r.text, len(found))
	}
	found = found[max(r.occurrence, 1)-1:][:1]
	if r.each {
		found = operands(found[0], splitAt)
	}
	for _, n := range found {
		m := removal{checkRow: r}
		switch n.(type) {
		case *ast.ExprStmt, *ast.AssignStmt, *ast.IncDecStmt:
			m.simple = true
		}
		m.start, m.end = f.span(n)
		m.text = f.quote(n)
		f.removals = append(f.removals, m)
	}
	return nil
}

// patched returns the text with every removal behind its switch. Removals may nest.
func (f *sourceFile) patched() string {
	outerFirst := func(a, b removal) int { return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(b.end, a.end)) }
	opening, closing := map[int]string{}, map[int]string{}
	for _, m := range slices.SortedStableFunc(slices.Values(f.removals), outerFirst) {
		before, after := m.brackets()
		opening[m.start], closing[m.end] = opening[m.start]+before, after+closing[m.end]
	}
	var out strings.Builder
	for at := range len(f.text) {
		out.WriteString(closing[at] + opening[at] + f.text[at:at+1])
	}
	return out.String()
}

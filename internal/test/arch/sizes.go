package arch

import (
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

const (
	maxFuncLines = 70
	maxMainLines = 49
)

// CheckFuncLiterals reports long functions in package variables, which funlen does not measure.
func CheckFuncLiterals(t *Tree) []string {
	var bad []string
	for _, f := range t.Files {
		ast.Inspect(f.Syntax, func(n ast.Node) bool {
			switch n.(type) {
			case *ast.FuncDecl:
				return false
			case *ast.FuncLit:
				if lines := t.line(n.End()) - t.line(n.Pos()) + 1; lines > maxFuncLines {
					bad = append(bad, t.complain(n.Pos(), "a function literal has %d lines, %d allowed; make it smaller", lines, maxFuncLines))
				}
			}
			return true
		})
	}
	return bad
}

// CheckLongFunctions reports exceptions from funlen that match no function, which the
// linter accepts.
func CheckLongFunctions(t *Tree) []string {
	var bad []string
	for _, rule := range t.lint.Linters.Exclusions.Rules {
		if !slices.Equal(rule.Linters, []string{"funlen"}) {
			continue
		}
		path, text := regexp.MustCompile(rule.Path), regexp.MustCompile(rule.Text)
		excepted := func(decl ast.Decl) bool {
			fn, ok := decl.(*ast.FuncDecl)
			return ok && text.MatchString(fmt.Sprintf("'%s' is too long (%d >", fn.Name, t.line(fn.End())-t.line(fn.Pos())-1))
		}
		if !slices.ContainsFunc(t.Files, func(f *File) bool { return path.MatchString(f.Path) && slices.ContainsFunc(f.Syntax.Decls, excepted) }) {
			bad = append(bad, fmt.Sprintf("%s:1: the exception `%s` matches no function; lower its number or delete it", lintFile, rule.Text))
		}
	}
	return bad
}

// CheckMain reports main.go files of commands that do more than start.
func CheckMain(t *Tree) []string {
	var bad []string
	for _, f := range t.Files {
		if Room(f.Dir) == "cmd" && strings.HasSuffix(f.Path, "/main.go") && f.Lines > maxMainLines {
			bad = append(bad, fmt.Sprintf("%s:1: has %d lines; keep it under %d: one file per subcommand", f.Path, f.Lines, maxMainLines+1))
		}
	}
	return bad
}

package arch

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A command that Tagma prints must be safe to paste, so each value in it must come from package
// shell. The check has three steps:
//
//  1. It turns each concatenation, and each format with its arguments, into a template: the
//     literal text, with a hole for each value.
//  2. It finds the holes that the text before them puts in a command; see inCommand.
//  3. It follows the value of such a hole through the package's variables and functions; see quoted.
//
// For example, Sprintf("%s has died; run `tagma start %s`", name, dir) has two holes. The second
// is in a command, and is reported unless dir is assigned only such values as shell.Path(…).

const (
	hole     = "\x00"
	programs = `(tagma|etcdctl|kubectl|helm|systemctl|journalctl|sudo|chmod|chown|kill)`
)

var (
	formatVerb = regexp.MustCompile(`%[-+# 0-9.]*(?:\[(\d+)\])?([a-zA-Z%])`)
	// bareCommand matches a command without backquotes that has not ended, at the start of a line or after a colon.
	bareCommand = regexp.MustCompile(`(^ *|\n *|: )` + programs + ` ([^\n,;#:]|[,:]\S)*$`)
	// suggestedFlag matches advice to give a flag, whose value follows.
	suggestedFlag = regexp.MustCompile(`\b(use|add|give|pass|with|without|then) --[a-z-]+[ =]$`)
	// quotedMark allows a value that the check cannot follow, on its line.
	quotedMark = regexp.MustCompile(`^//quoted:\s*\S`)
	// printsNoAdvice are the directories of test tools, and of programs that cannot import package shell.
	printsNoAdvice = []string{"internal/lab", "internal/test", "cmd/tagma-live", "examples", "scripts"}
)

// inCommand reports whether what follows a text is part of a command.
func inCommand(before string) bool {
	return strings.Count(before, "`")%2 == 1 || bareCommand.MatchString(before) || suggestedFlag.MatchString(before)
}

// CheckCommands reports values that are put into a printed command without package shell.
func CheckCommands(t *Tree) (bad []string) {
	for _, f := range t.Files {
		if f.Test || slices.ContainsFunc(printsNoAdvice, func(dir string) bool { return strings.HasPrefix(f.Path, dir+"/") }) {
			continue
		}
		marked := map[int]bool{}
		for _, group := range f.Syntax.Comments {
			marked[t.line(group.Pos())] = quotedMark.MatchString(group.List[0].Text)
		}
		for _, decl := range f.Syntax.Decls {
			for _, v := range unquotedValues(values{t.In(f.Dir), decl, map[ast.Node]bool{}}) {
				if !marked[t.line(v.at)] {
					bad = append(bad, t.complain(v.at, "a value is put into a command after %q; pass it through shell.Word, Path or Line of internal/base/shell, and print that with %%s",
						strings.ReplaceAll(v.before[max(0, len(v.before)-30):], hole, "…")))
				}
			}
		}
	}
	return bad
}

// unquotedValues returns the holes of one declaration's commands that a shell could misread.
func unquotedValues(scope values) (bad []templateValue) {
	covered := map[ast.Node]bool{}
	ast.Inspect(scope.decl, func(node ast.Node) bool {
		if isExempt(node) {
			return false
		}
		if x, ok := node.(ast.Expr); ok && !covered[x] {
			tpl := template{covered: covered}
			tpl.add(x)
			for _, v := range tpl.values {
				if inCommand(v.before) && !scope.fills(v) {
					bad = append(bad, v)
				}
			}
		}
		return true
	})
	return bad
}

// isExempt reports whether a node hashes a text, or sets the examples of a command's help, which contain no outside text.
func isExempt(node ast.Node) bool {
	switch n := node.(type) {
	case *ast.CallExpr:
		return lastName(n.Fun) == "Sum256"
	case *ast.KeyValueExpr:
		return lastName(n.Key) == "Example"
	case *ast.AssignStmt:
		return lastName(n.Lhs[0]) == "Example"
	}
	return false
}

// lastName returns b for the expressions b and a.b, and otherwise "".
func lastName(x ast.Expr) string {
	switch x := x.(type) {
	case *ast.Ident:
		return x.Name
	case *ast.SelectorExpr:
		return x.Sel.Name
	}
	return ""
}

// template is the text that an expression builds.
type template struct {
	text    string
	values  []templateValue   // one for each hole, in order
	covered map[ast.Node]bool // the expressions that have become part of a template
}

type templateValue struct {
	at     token.Pos
	before string
	verb   string   // "s" in a concatenation
	value  ast.Expr // nil if the format's arguments are given elsewhere
}

// add appends a format with its arguments, or else a concatenation.
func (t *template) add(x ast.Expr) {
	call, ok := x.(*ast.CallExpr)
	if !ok {
		t.concatenate(x, nil)
		return
	}
	if lastName(call.Fun) == "command" { // doctor's, which begins the command itself
		t.text = "tagma "
	}
	for i, argument := range slices.Backward(call.Args) {
		if hasVerb(argument) {
			t.concatenate(argument, call.Args[i+1:])
			return
		}
	}
}

func hasVerb(x ast.Expr) bool {
	if sum, ok := x.(*ast.BinaryExpr); ok {
		return hasVerb(sum.X) || hasVerb(sum.Y)
	}
	return formatVerb.MatchString(stringLiteral(x))
}

// concatenate appends the terms of a sum, and returns the arguments that their verbs have left.
func (t *template) concatenate(x ast.Expr, arguments []ast.Expr) []ast.Expr {
	if sum, ok := x.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		t.covered[x] = true
		return t.concatenate(sum.Y, t.concatenate(sum.X, arguments))
	}
	text := stringLiteral(x)
	if text == "" {
		t.addHole(x.Pos(), "s", x)
		return arguments
	}
	t.covered[x] = true
	next, verbs := 0, formatVerb.FindAllStringSubmatch(text, -1)
	for i, piece := range formatVerb.Split(text, -1) {
		t.text += piece
		if i == len(verbs) || verbs[i][2] == "%" {
			continue
		}
		if index, err := strconv.Atoi(verbs[i][1]); err == nil {
			next = index - 1
		}
		var value ast.Expr
		if next < len(arguments) {
			value = arguments[next]
		}
		t.addHole(x.Pos(), verbs[i][2], value)
		next++
	}
	return arguments[min(next, len(arguments)):]
}

func (t *template) addHole(at token.Pos, verb string, value ast.Expr) {
	t.values = append(t.values, templateValue{at, t.text, verb, value})
	t.text += hole
}

// values follows names from one declaration of a package. It knows no types, so a name stands
// for everything that the declaration, or else the package, calls so.
type values struct {
	files    []*File
	decl     ast.Decl
	visiting map[ast.Node]bool
}

// fills reports whether a hole gets text that is safe in a command. Go's %q is not: a shell expands $ in it.
func (s values) fills(v templateValue) bool {
	return v.verb == "d" || v.verb == "x" || v.verb != "q" && v.value != nil && s.quoted(v.value)
}

// quoted reports whether an expression consists of literals, numbers and results of package shell.
func (s values) quoted(x ast.Expr) bool {
	if s.visiting[x] { // as in flags = flags + …, where the other terms decide
		return true
	}
	s.visiting[x] = true
	defer delete(s.visiting, x)
	switch x := x.(type) {
	case *ast.BasicLit:
		return true
	case *ast.BinaryExpr:
		return s.quoted(x.X) && s.quoted(x.Y)
	case *ast.Ident:
		return s.variable(x.Name)
	case *ast.CallExpr:
		switch receiver, name, _ := selectorCall(x); {
		case receiver == "shell", receiver == "strconv" && name == "Itoa", lastName(x.Fun) == "CommandPath":
			return true
		case receiver == "fmt" && name == "Sprintf":
			tpl := template{covered: map[ast.Node]bool{}}
			tpl.concatenate(x.Args[0], x.Args[1:])
			return !slices.ContainsFunc(tpl.values, func(v templateValue) bool { return !s.fills(v) })
		}
		return s.function(lastName(x.Fun))
	}
	return false
}

// variable reports whether a local variable, or else a constant of the package, is only given quoted values.
func (s values) variable(name string) bool {
	given := assignments(s.decl, name)
	for _, f := range s.files {
		for _, decl := range f.Syntax.Decls {
			if constants, ok := decl.(*ast.GenDecl); ok && constants.Tok == token.CONST && given == nil {
				given = assignments(decl, name)
			}
		}
	}
	return s.all(given)
}

func (s values) all(given []ast.Expr) bool {
	return len(given) > 0 && !slices.ContainsFunc(given, func(x ast.Expr) bool { return x == nil || !s.quoted(x) })
}

// assignments returns the values that a declaration gives to a name, with nil for one that comes from outside.
func assignments(decl ast.Decl, name string) (given []ast.Expr) {
	isName := func(x ast.Expr) bool { id, ok := x.(*ast.Ident); return ok && id.Name == name }
	index := func(names []*ast.Ident) int {
		return slices.IndexFunc(names, func(id *ast.Ident) bool { return id.Name == name })
	}
	for node := range ast.Preorder(decl) {
		switch n := node.(type) {
		case *ast.AssignStmt:
			if i := slices.IndexFunc(n.Lhs, isName); i >= 0 && len(n.Lhs) == len(n.Rhs) {
				given = append(given, n.Rhs[i])
			} else if i >= 0 {
				given = append(given, nil)
			}
		case *ast.ValueSpec:
			if i := index(n.Names); i >= 0 && len(n.Names) == len(n.Values) {
				given = append(given, n.Values[i])
			} else if i >= 0 && n.Values != nil {
				given = append(given, nil)
			}
		case *ast.RangeStmt:
			if isName(n.Key) || isName(n.Value) {
				given = append(given, nil)
			}
		case *ast.FuncType:
			if slices.ContainsFunc(n.Params.List, func(f *ast.Field) bool { return index(f.Names) >= 0 }) {
				given = append(given, nil)
			}
		}
	}
	return given
}

// function reports whether the package has functions of a name, and all return only quoted values.
func (s values) function(name string) (found bool) {
	for _, f := range s.files {
		for _, decl := range f.Syntax.Decls {
			if function, ok := decl.(*ast.FuncDecl); ok && !f.Test && function.Name.Name == name {
				if !(values{s.files, decl, s.visiting}).all(results(function)) {
					return false
				}
				found = true
			}
		}
	}
	return found
}

// results returns the first operand of each of a function's return statements, with nil for a bare one.
func results(function *ast.FuncDecl) (first []ast.Expr) {
	ast.Inspect(function, func(node ast.Node) bool {
		if statement, ok := node.(*ast.ReturnStmt); ok && statement.Results == nil {
			first = append(first, nil)
		} else if ok {
			first = append(first, statement.Results[0])
		}
		_, nested := node.(*ast.FuncLit)
		return !nested
	})
	return first
}

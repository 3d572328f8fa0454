package main

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/test/overlay"
)

// operator says what a site does to the source.
type operator string

const (
	opCheck  operator = "check"  // no mutant: a probe in a branch that refuses, or in a rule of a decoder
	opGuard  operator = "guard"  // one operand of a refusing or quitting branch is never true
	opBound  operator = "bound"  // < and <= change places, as do > and >=
	opQuorum operator = "quorum" // Quorum, Weak or F is one less
	opDrop   operator = "drop"   // a call, an assignment or a step that returns only an error is left out
	opSync   operator = "sync"   // a sync succeeds without running, also within an expression
	opNever  operator = "never"  // a condition, or one operand of ||, is false
	opAlways operator = "always" // a condition, or one operand of &&, is true
)

// site is a check or a mutant.
type site struct {
	operator       operator
	file           *sourceFile
	line           int
	function, text string
	twin           int             // counts the sites that agree in all the above but the line, from 1
	key            string          // names the site across commits
	statement      int             // the offset of the statement that contains it
	patches        []overlay.Patch // with numberMark for the number of its switch
}

const numberMark = "@"

func (s *site) dir() string { return path.Dir(s.file.name) }

// label tells a site from the others of its function.
func (s *site) label() string {
	if s.twin > 1 && s.operator != opCheck {
		return fmt.Sprintf("%s #%d", s.text, s.twin)
	}
	return s.text
}

func (s *site) String() string {
	return fmt.Sprintf("%s:%d\t%s\t%s\t%s", s.file.name, s.line, s.function, s.operator, s.label())
}

func shortHash(parts ...string) string {
	return fmt.Sprintf("%.6x", sha256.Sum256([]byte(strings.Join(parts, "\x00"))))
}

// finder collects the sites of one file, outer ones first.
type finder struct {
	*sourceFile
	sites      []*site
	twins      map[string]int
	function   string
	statement  ast.Stmt        // the innermost one that is part of a list
	comparison *ast.BinaryExpr // the last one that the walk has entered
	origin     string          // the function that last set an error variable
}

func findSites(files []*sourceFile) (sites []*site) {
	for _, file := range files {
		f := &finder{sourceFile: file, twins: map[string]int{}}
		for _, declaration := range file.syntax.Decls {
			f.function = "(variable)"
			if function, ok := declaration.(*ast.FuncDecl); ok {
				f.function = function.Name.Name
				if function.Recv != nil {
					f.function = strings.TrimPrefix(f.quote(function.Recv.List[0].Type), "*") + "." + f.function
				}
			}
			f.walk(declaration)
		}
		sites = append(sites, f.sites...)
	}
	return sites
}

func (f *finder) add(op operator, at token.Pos, text string, patches ...overlay.Patch) {
	const maxText = 200
	if f.statement == nil {
		return // the value of a package variable, which no switch can change
	}
	if len(text) > maxText {
		text = strings.ToValidUTF8(text[:maxText], "") + "..."
	}
	name := shortHash(f.name, f.function, string(op), text)
	f.twins[name]++
	f.sites = append(f.sites, &site{operator: op, file: f.sourceFile, line: 1 + strings.Count(f.text[:f.offset(at)], "\n"),
		function: f.function, text: text, twin: f.twins[name], key: shortHash(name, fmt.Sprint(f.twins[name])),
		statement: f.offset(f.statement.Pos()), patches: patches})
}

func (f *sourceFile) around(n ast.Node, before, after string) overlay.Patch {
	return overlay.Patch{Start: f.offset(n.Pos()), End: f.offset(n.End()), Before: before, After: after}
}

// insert puts text at an offset, outside of all that start there.
func (f *sourceFile) insert(offset int, text string) overlay.Patch {
	return overlay.Patch{Start: offset, End: len(f.text), Before: text}
}

func (f *finder) walk(root ast.Node) {
	if root == nil {
		return
	}
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BlockStmt:
			f.statements(n.List)
		case *ast.CommClause:
			f.statements(n.Body)
		case *ast.SelectStmt:
			for _, clause := range n.Body.List {
				f.walk(clause)
			}
		case *ast.IfStmt:
			f.walk(n.Init)
			f.branch([]ast.Expr{n.Cond}, f.quote(n.Cond), n.Body.Lbrace, n.Body.List)
			if otherwise, ok := n.Else.(*ast.BlockStmt); ok {
				f.branch(nil, "else of "+f.quote(n.Cond), otherwise.Lbrace, otherwise.List)
			} else {
				f.walk(n.Else)
			}
		case *ast.SwitchStmt:
			f.walk(n.Init)
			f.walk(n.Tag)
			f.cases(n.Body, n.Tag == nil)
		case *ast.TypeSwitchStmt:
			f.walk(n.Init)
			f.cases(n.Body, false)
		default:
			f.leaf(n)
			return true
		}
		return false
	})
}

func (f *finder) statements(list []ast.Stmt) {
	outer := f.statement
	for _, s := range list {
		f.statement = s
		if f.isDroppable(s) {
			f.add(opDrop, s.Pos(), f.quote(s), f.around(s, "if !probe_.On(@) { ", " }"))
		} else if r, ok := s.(*ast.ReturnStmt); ok && len(r.Results) == 1 && f.isStep(r.Results[0]) {
			f.add(opDrop, s.Pos(), f.quote(s), f.insert(f.offset(s.Pos()), "if probe_.On(@) { return nil }; "))
		}
		f.walk(s)
	}
	f.statement = outer
}

// cases handles the clauses of a switch, whose expressions are conditions unless it has a tag.
func (f *finder) cases(body *ast.BlockStmt, areConditions bool) {
	origin := f.origin
	for _, s := range body.List {
		clause := s.(*ast.CaseClause)
		var conditions []ast.Expr
		if areConditions {
			conditions = clause.List
		}
		f.origin = origin
		f.branch(conditions, f.between(clause.Pos(), clause.Colon), clause.Colon, clause.Body)
	}
}

// branch handles the body of an if, an else or a case, which follows the brace or colon at opening.
func (f *finder) branch(conditions []ast.Expr, text string, opening token.Pos, body []ast.Stmt) {
	exit, reasons := f.exitOf(body), f.reasons(conditions, f.origin)
	if slices.ContainsFunc(reasons, f.comparesError) {
		text += " (after " + f.origin + ")"
		if exit == forwards {
			exit = refuses
		}
	}
	if exit == denies && judgingName.MatchString(f.function) {
		exit = refuses
	}
	if exit == refuses && (conditions == nil || reasons != nil) {
		f.add(opCheck, opening, text, f.insert(f.offset(opening)+1, " probe_.On(@);"))
	}
	if exit == refuses || exit == denies || exit == givesUp {
		for _, x := range reasons {
			f.add(opGuard, x.Pos(), f.quote(x), f.around(x, "(", " && !probe_.On(@))"))
		}
	}
	for _, x := range conditions {
		f.force(opNever, x)
		f.force(opAlways, x)
		f.walk(x)
	}
	f.statements(body)
}

// force adds the mutant that gives a condition a fixed value. A chain of && or || gets those of its operands instead.
func (f *finder) force(op operator, x ast.Expr) {
	chain, after := token.LOR, ") && !probe_.On(@))"
	if op == opAlways {
		chain, after = token.LAND, ") || probe_.On(@))"
	}
	if binary, ok := ast.Unparen(x).(*ast.BinaryExpr); ok && binary.Op == chain {
		return
	}
	if f.types.Types[x].Value == nil {
		f.add(op, x.Pos(), f.quote(x), f.around(x, "((", after))
	}
}

// forces reports whether an operator applies to every condition, whatever that decides.
func (op operator) forces() bool { return op == opNever || op == opAlways }

var operandMutants = map[token.Token]operator{token.LOR: opNever, token.LAND: opAlways}

var boundProbes = map[token.Token]string{token.LSS: "Less", token.LEQ: "AtMost", token.GTR: "Greater", token.GEQ: "AtLeast"}

// leaf handles a node that has no statements of its own.
func (f *finder) leaf(n ast.Node) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		if _, function := f.callee(n.Rhs[0]); strings.Contains(strings.ToLower(f.quote(n.Lhs[len(n.Lhs)-1])), "err") {
			f.origin = cmp.Or(function, f.origin)
		}
	case *ast.BinaryExpr:
		if op := operandMutants[n.Op]; op != "" {
			f.force(op, n.X)
			f.force(op, n.Y)
		}
		if n.Op.Precedence() == token.EQL.Precedence() {
			f.comparison = n
		}
		if probe := boundProbes[n.Op]; probe != "" && f.types.Types[n].Value == nil && isExact(f.types.TypeOf(n.X)) {
			comma := overlay.Patch{Start: f.offset(n.OpPos), End: f.offset(n.OpPos) + len(n.Op.String()), Before: ",", Replaces: true}
			f.add(opBound, n.OpPos, f.quote(n), f.around(n, "probe_."+probe+"(@, ", ")"), comma)
		}
	case *ast.CallExpr:
		if pkg, function := f.callee(n); pkg == "quorum" && slices.Contains([]string{"Quorum", "Weak", "F"}, function) {
			text := f.quote(n)
			if c := f.comparison; c != nil && c.Pos() <= n.Pos() && n.End() <= c.End() {
				text = f.quote(c)
			}
			f.add(opQuorum, n.Pos(), text, f.around(n, "probe_.Fewer(@, ", ")"))
		} else if method, ok := n.Fun.(*ast.SelectorExpr); ok && pkg == path.Base(codecDir) && function == "Require" {
			f.requirement(f.quote(method.X), n.Args[0])
		} else if results, isSync := f.syncResults(n); isSync {
			before := "func() " + results + " { if probe_.On(@) { return }; "
			if results != "()" {
				before += "return "
			}
			f.add(opSync, n.Pos(), f.quote(n), f.around(n, before, " }()"))
		}
	}
}

// requirement adds a check for each operand of && in the argument of a Coder's Require. It counts only as the
// first fault of an input, because the fields after the end of a truncated one are zero, and break most rules.
func (f *finder) requirement(coder string, x ast.Expr) {
	if and, ok := ast.Unparen(x).(*ast.BinaryExpr); ok && and.Op == token.LAND {
		f.requirement(coder, and.X)
		f.requirement(coder, and.Y)
		return
	}
	f.add(opCheck, x.Pos(), "Require "+f.quote(x), f.around(x, "(", " || "+coder+".Intact_() && probe_.On(@))"))
}

// isExact reports whether equal values of a type are likely enough for a boundary to matter.
func isExact(t types.Type) bool {
	basic, ok := t.Underlying().(*types.Basic)
	return ok && basic.Info()&types.IsFloat == 0
}

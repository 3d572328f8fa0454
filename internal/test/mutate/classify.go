package main

import (
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

// Nothing marks a check in the source, so this file recognises one by its types and by the project's vocabulary.
// It errs towards too many: a branch that is wrongly taken for a check costs one test, and a missed one hides a hole.

var (
	verifyingName = regexp.MustCompile(`(?i)verif|check|valid|decode|parse|admit|authori|authent|unmarshal|unseal|decrypt|allow|permit`)
	refusingName  = regexp.MustCompile(`(?i:refus|reject|invalid|malform|corrupt|damaged|denied|deny|accuse|unauth|forbid)|^Verdict(Dup|Thr)|^([Ff]ail|ignore|Reason\w+|[Ee]rr[A-Z]\w*)$`)
	judgingName   = regexp.MustCompile(`(^|\.)(?i:verify|check|valid|decode|parse|authorize)($|[A-Z])`) // a function that refuses by returning false
	syncingName   = regexp.MustCompile(`^[Ss]ync($|[A-Z])`)
	errorMakers   = []string{"fmt", "errors", "advice", "status"}
	// Without a call to one of these packages, only a lock, a log line or a metric is missing.
	unobserved = []string{"sync", "slog", "log", "prometheus", "fmt"}
	errorType  = types.Universe.Lookup("error").Type()
)

// exit is how a branch ends.
type exit int

const (
	goesOn   exit = iota
	refuses       // with a new error, a refusing code, or a call such as reject
	forwards      // returns an error that came from elsewhere
	denies        // returns false
	givesUp       // returns nothing, or continues a loop
)

// nameOf returns the last identifier of a name or of a called function.
func nameOf(x ast.Expr) *ast.Ident {
	switch x := x.(type) {
	case *ast.Ident:
		return x
	case *ast.SelectorExpr:
		return x.Sel
	case *ast.CallExpr:
		return nameOf(x.Fun)
	}
	return &ast.Ident{}
}

// callee returns the names of the package and the function that x calls. Both are empty if it is no call.
func (f *sourceFile) callee(x ast.Expr) (pkg, function string) {
	if _, isCall := x.(*ast.CallExpr); !isCall {
		return "", ""
	}
	name := nameOf(x)
	if object := f.types.Uses[name]; object != nil && object.Pkg() != nil {
		pkg = object.Pkg().Name()
	}
	return pkg, name.Name
}

func (f *sourceFile) isError(x ast.Expr) bool {
	t := f.types.TypeOf(x)
	_, several := t.(*types.Tuple)
	return t != nil && !several && !f.types.Types[x].IsNil() && types.Implements(t, errorType.Underlying().(*types.Interface))
}

// comparesError reports whether a condition has the form err != nil or err == nil.
func (f *sourceFile) comparesError(x ast.Expr) bool {
	comparison, ok := x.(*ast.BinaryExpr)
	return ok && f.types.Types[comparison.Y].IsNil() && f.isError(comparison.X)
}

// isRefusal reports whether a value is a new error, or has a refusing name, or wraps such a value.
func (f *sourceFile) isRefusal(x ast.Expr) bool {
	isError := f.isError(x)
	if unary, ok := x.(*ast.UnaryExpr); ok {
		x, isError = unary.X, isError || f.isError(unary.X)
	}
	switch x := x.(type) {
	case *ast.CompositeLit:
		return isError
	case *ast.CallExpr:
		if pkg, _ := f.callee(x); isError && slices.Contains(errorMakers, pkg) || slices.ContainsFunc(x.Args, f.isRefusal) {
			return true
		}
	}
	return refusingName.MatchString(nameOf(x).Name)
}

func (f *sourceFile) exitOf(body []ast.Stmt) exit {
	if len(body) == 0 {
		return goesOn
	}
	for _, s := range body {
		if call, ok := s.(*ast.ExprStmt); ok && refusingName.MatchString(nameOf(call.X).Name) {
			return refuses
		}
	}
	switch last := body[len(body)-1].(type) {
	case *ast.AssignStmt:
		if f.isRefusal(last.Rhs[len(last.Rhs)-1]) {
			return refuses
		}
	case *ast.BranchStmt:
		if last.Tok == token.CONTINUE && len(body) == 1 {
			return givesUp
		}
	case *ast.ReturnStmt:
		return f.exitWith(last.Results, len(body) == 1)
	}
	return goesOn
}

// exitWith judges a return statement, which may be alone in its branch.
func (f *sourceFile) exitWith(results []ast.Expr, alone bool) exit {
	hasContent := func(x ast.Expr) bool { return f.quote(x) != "nil" && !strings.HasSuffix(f.quote(x), "{}") }
	switch last := len(results) - 1; {
	case slices.ContainsFunc(results, f.isRefusal):
		return refuses
	case last >= 0 && f.isError(results[last]):
		return forwards
	case last >= 0 && f.quote(results[last]) == "false":
		return denies
	case alone && !slices.ContainsFunc(results, hasContent):
		return givesUp
	}
	return goesOn
}

// reasons splits conditions at ||, and keeps the operands that judge something. The test for an error counts only if that
// comes from a verification, and not from a failed disk, for example. The function origin has set the error variable last.
func (f *sourceFile) reasons(conditions []ast.Expr, origin string) (operands []ast.Expr) {
	for _, x := range conditions {
		pkg, _ := f.callee(x)
		switch or, _ := ast.Unparen(x).(*ast.BinaryExpr); {
		case or != nil && or.Op == token.LOR:
			operands = append(operands, f.reasons([]ast.Expr{or.X, or.Y}, origin)...)
		case pkg == "errors" || f.types.Types[x].Value != nil:
		case !f.comparesError(x) || f.failedVerification(or, origin):
			operands = append(operands, x)
		}
	}
	return operands
}

func (f *sourceFile) failedVerification(comparison *ast.BinaryExpr, origin string) bool {
	switch x := comparison.X.(type) {
	case *ast.CallExpr:
		origin = nameOf(x).Name
	case *ast.Ident:
	default:
		return false
	}
	const endOfDecoding = "Done"
	return comparison.Op == token.NEQ && (origin == endOfDecoding || verifyingName.MatchString(origin) && !strings.Contains(origin, "heckpoint"))
}

// isStep reports whether x calls a function that does something, and returns only an error.
func (f *sourceFile) isStep(x ast.Expr) bool {
	pkg, function := f.callee(x)
	return function != "" && function != "Err" && types.Identical(f.types.TypeOf(x), errorType) && !slices.Contains(errorMakers, pkg) && !f.isRefusal(x)
}

// isDroppable reports whether a statement has an effect, and the function compiles without it.
func (f *sourceFile) isDroppable(s ast.Stmt) bool {
	switch s := s.(type) {
	case *ast.IncDecStmt:
		return true
	case *ast.AssignStmt:
		return s.Tok != token.DEFINE
	case *ast.ExprStmt:
		pkg, function := f.callee(s.X)
		return function != "" && function != "panic" && !slices.Contains(unobserved, pkg)
	case *ast.IfStmt: // a failed verification is a guard's mutant
		step, ok := s.Init.(*ast.AssignStmt)
		return ok && s.Else == nil && f.comparesError(s.Cond) && f.isStep(step.Rhs[0]) && !verifyingName.MatchString(nameOf(step.Rhs[0]).Name)
	}
	return false
}

// syncResults reports whether a call makes data durable or asks for that, and returns the declaration of its results.
func (f *sourceFile) syncResults(call *ast.CallExpr) (declaration string, isSync bool) {
	name := nameOf(call).Name
	signature, isFunction := f.types.TypeOf(call.Fun).(*types.Signature)
	if !isFunction {
		return "", false
	}
	qualify := func(p *types.Package) string {
		if p.Name() == f.syntax.Name.Name {
			return ""
		}
		return p.Name()
	}
	var results []string
	for result := range signature.Results().Variables() {
		results = append(results, "_ "+types.TypeString(result.Type(), qualify))
	}
	asks := name == "requestSync" || name == "startSync"
	return "(" + strings.Join(results, ", ") + ")", asks || syncingName.MatchString(name) && slices.Contains(results, "_ error")
}

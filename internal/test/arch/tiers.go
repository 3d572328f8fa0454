package arch

import (
	"fmt"
	"go/ast"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A test can drop out of every tier without failing: it gets a build tag that no target sets, a
// -run pattern stops matching its name, or its module is one that nothing enters. CheckTiers looks
// for such tests in three steps:
//
//  1. It takes the commands that `make long` runs besides CI, and parses those that are `go test`.
//  2. For each test of each module, it requires a command that builds the test's file, selects
//     the whole test, has TIER=long and lacks -short. CI may then leave out whatever it likes.
//  3. It looks inside the tests for other ways to opt out: a skip, or an environment variable
//     that nothing sets.
//
// For example, a new TestGrowth behind the tag scaleout is reported until a target in the
// Makefile's LONG runs `go test -tags scaleout` on its package, with a pattern that matches it.

// CheckTiers reports the tests that the long tier does not run. The commands are shell text, as
// `make -n` prints it. The knobs are environment variables that enable no assertion.
func CheckTiers(t *Tree, commands string, knobs []string) (bad []string) {
	modules, err := allModules(t, ".")
	if err != nil {
		return []string{err.Error()}
	}
	runs, set := parseTestRuns(commands), assignedVariables(commands, modules)
	for _, m := range modules {
		for _, f := range m.Files {
			if !f.Test {
				continue
			}
			problems := slices.Concat(m.unselectedTests(f, runs), m.optOuts(f, slices.Concat(set, knobs)))
			for _, problem := range problems {
				bad = append(bad, strings.TrimPrefix(m.dir+"/"+problem, "./"))
			}
		}
	}
	return bad
}

// module is the tree of one Go module, whose paths are relative to dir.
type module struct {
	*Tree
	dir string
}

// allModules returns a tree and the modules nested in it, at any depth.
func allModules(t *Tree, dir string) ([]module, error) {
	modules := []module{{t, dir}}
	for _, nested := range t.modules {
		root, err := fs.Sub(t.FS, nested)
		if err != nil {
			return nil, err
		}
		tree, err := Load(root)
		if err != nil {
			return nil, err
		}
		below, err := allModules(tree, strings.TrimPrefix(dir+"/"+nested, "./"))
		if err != nil {
			return nil, err
		}
		modules = append(modules, below...)
	}
	return modules, nil
}

var testFunction = regexp.MustCompile(`^(Test|Fuzz|Example)($|[^a-z])`)

func (m module) unselectedTests(f *File, runs []testRun) (bad []string) {
	runs = slices.DeleteFunc(slices.Clone(runs), func(r testRun) bool { return !r.builds(m, f) })
	for _, decl := range f.Syntax.Decls {
		test, ok := decl.(*ast.FuncDecl)
		if !ok || test.Recv != nil || !testFunction.MatchString(test.Name.Name) || test.Name.Name == "TestMain" {
			continue
		}
		if !slices.ContainsFunc(runs, func(r testRun) bool { return r.selects(test.Name.Name) }) {
			bad = append(bad, m.complain(test.Pos(), "%s belongs to no tier; let a target in the Makefile's LONG run all of it", test.Name.Name))
		}
	}
	return bad
}

// optOuts reports skips, and reads of environment variables that are not known.
func (m module) optOuts(f *File, known []string) (bad []string) {
	for node := range ast.Preorder(f.Syntax) {
		receiver, name, argument := selectorCall(node)
		switch {
		case slices.Contains([]string{"t", "tb", "f"}, receiver) && slices.Contains([]string{"Skip", "Skipf", "SkipNow"}, name):
			bad = append(bad, m.complain(node.Pos(), "a skipped test may belong to no tier; use testenv.FullTier or testenv.LongTier"))
		case receiver == "os" && (name == "Getenv" || name == "LookupEnv") && argument != "" && !slices.Contains(known, argument):
			bad = append(bad, m.complain(node.Pos(), "no tier sets %s; set it in a target of the Makefile's LONG, or list it among the knobs if it enables no assertion", argument))
		}
	}
	return bad
}

// selectorCall takes apart a call such as os.Getenv("SEED"). The argument is the first one, if
// that is a string literal. All results are empty for other nodes.
func selectorCall(node ast.Node) (receiver, name, argument string) {
	call, ok := node.(*ast.CallExpr)
	if !ok {
		return "", "", ""
	}
	selector, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return "", "", ""
	}
	if len(call.Args) > 0 {
		argument = stringLiteral(call.Args[0])
	}
	return fmt.Sprint(selector.X), selector.Sel.Name, argument
}

func stringLiteral(node ast.Node) (text string) {
	if literal, ok := node.(*ast.BasicLit); ok {
		text, _ = strconv.Unquote(literal.Value) // a number gives ""
	}
	return text
}

var assignment = regexp.MustCompile(`\b([A-Z][A-Z0-9_]*)=`)

// assignedVariables returns the environment variables that the commands set, and those that tests
// set for themselves or for a child process.
func assignedVariables(commands string, modules []module) (names []string) {
	for _, match := range assignment.FindAllStringSubmatch(commands, -1) {
		names = append(names, match[1])
	}
	for _, m := range modules {
		for _, f := range m.Files {
			for node := range ast.Preorder(f.Syntax) {
				if _, name, argument := selectorCall(node); f.Test && name == "Setenv" {
					names = append(names, argument)
				} else if name, _, assigns := strings.Cut(stringLiteral(node), "="); f.Test && assigns {
					names = append(names, name)
				}
			}
		}
	}
	return names
}

package arch

import (
	"fmt"
	"go/ast"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

var testName = regexp.MustCompile("`([a-z][a-z0-9/-]*)\\.((?:Test|Fuzz)[A-Z][A-Za-z0-9]*)`")

// testFunc finds tests in the files of other modules, which are not parsed.
var testFunc = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)[A-Z]\w*)\(`)

var isTest = regexp.MustCompile(`^(Test|Fuzz|Example)`)

// attacks is the page whose rows each name a test or a reason.
const attacks = "docs/internals/threat-model.md"

// testsOf returns the names of all tests, each after its directory and a dot.
func testsOf(t *Tree) map[string]bool {
	known := map[string]bool{}
	for _, f := range t.Files {
		for _, d := range f.Syntax.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && f.Test && fn.Recv == nil && isTest.MatchString(fn.Name.Name) {
				known[f.Dir+"."+fn.Name.Name] = true
			}
		}
	}
	for _, dir := range t.modules {
		files, _ := fs.Glob(t.FS, dir+"/*_test.go")
		below, _ := fs.Glob(t.FS, dir+"/*/*_test.go")
		for _, name := range append(files, below...) {
			text, _ := fs.ReadFile(t.FS, name)
			for _, m := range testFunc.FindAllSubmatch(text, -1) {
				known[path.Dir(name)+"."+string(m[1])] = true
			}
		}
	}
	return known
}

// CheckShown reports tests that documents name as `package.Test` and that do not
// exist, and rows of the table of attacks that show nothing and give no reason.
func CheckShown(t *Tree) []string {
	known := testsOf(t)
	var bad []string
	for _, p := range t.Markdown {
		eachLine(t.texts[p], func(number int, line string, fenced bool) {
			found := testName.FindAllStringSubmatch(line, -1)
			for _, m := range found {
				if name := m[1] + "." + m[2]; !known[name] {
					bad = append(bad, fmt.Sprintf("%s:%d: names the test %s, which does not exist", p, number, name))
				}
			}
			cells := strings.Split(line, "|")
			if p != attacks || len(cells) != 5 || len(found) > 0 {
				return
			}
			if tests := strings.TrimSpace(cells[3]); tests != "Tests" && tests != "---" && !strings.HasPrefix(tests, "no test: ") {
				bad = append(bad, fmt.Sprintf("%s:%d: names no test; name one, or write \"no test: \" and the reason", p, number))
			}
		})
	}
	return bad
}

// guarantee matches the comment that names the tests of a sentence in the manual.
var guarantee = regexp.MustCompile(`(?s)<!--\s*Tests?:(.*?)-->`)

// CheckGuarantees reports the names in comments such as <!-- Test: kv.TestA, host.TestB --> that no test has.
// A package is named by its directory, or by the last elements of that.
func CheckGuarantees(t *Tree) []string {
	known := map[string]bool{}
	for name := range testsOf(t) {
		for more := true; more; _, name, more = strings.Cut(name, "/") {
			known[name] = true
		}
	}
	var bad []string
	for _, p := range t.Markdown {
		prose := make([]string, strings.Count(t.texts[p], "\n")+1) // without code, which may show such a comment
		eachLine(t.texts[p], func(number int, line string, fenced bool) {
			if !fenced {
				prose[number-1] = codeSpan.ReplaceAllString(strings.TrimSuffix(line, "\n"), "")
			}
		})
		text := strings.Join(prose, "\n")
		for _, at := range guarantee.FindAllStringSubmatchIndex(text, -1) {
			for name := range strings.SplitSeq(text[at[2]:at[3]], ",") {
				if name = strings.TrimSpace(name); !known[name] {
					bad = append(bad, fmt.Sprintf("%s:%d: names the test %q, which does not exist; write package.TestName", p, 1+strings.Count(text[:at[0]], "\n"), name))
				}
			}
		}
	}
	return bad
}

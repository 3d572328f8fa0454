package arch

import (
	"fmt"
	"go/ast"
	"io/fs"
	"regexp"
	"strings"
)

var testName = regexp.MustCompile("`([a-z][a-z0-9/-]*)\\.((?:Test|Fuzz)[A-Z][A-Za-z0-9]*)`")

// testFunc finds tests in the files of other modules, which are not parsed.
var testFunc = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)[A-Z]\w*)\(`)

// attacks is the page whose rows each name a test or a reason.
const attacks = "docs/internals/threat-model.md"

// CheckShown reports tests that documents name as `package.Test` and that do not
// exist, and rows of the table of attacks that show nothing and give no reason.
func CheckShown(t *Tree) []string {
	known := map[string]bool{}
	for _, f := range t.Files {
		for _, d := range f.Syntax.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && f.Test && fn.Recv == nil {
				known[f.Dir+"."+fn.Name.Name] = true
			}
		}
	}
	for _, dir := range t.modules {
		files, _ := fs.Glob(t.FS, dir+"/*_test.go")
		for _, name := range files {
			text, _ := fs.ReadFile(t.FS, name)
			for _, m := range testFunc.FindAllSubmatch(text, -1) {
				known[dir+"."+string(m[1])] = true
			}
		}
	}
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

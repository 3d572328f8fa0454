package arch

import (
	"go/ast"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// drivers are the packages whose tests only read source or run other programs, which the race detector does not see.
var drivers = regexp.MustCompile(`^(examples|internal/tool/admin/clitest|internal/test/(compat|modules|deploycheck))(/|$)`)

// TestConcurrentPackagesAreRaced requires that scripts/race.sh runs the tests of each package that
// starts goroutines. With SLOW=1 it must also run those whose tests start a cluster.
func TestConcurrentPackagesAreRaced(t *testing.T) {
	testenv.FullTier(t)
	tree, err := Load(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	tested := map[string]bool{}
	for _, f := range tree.Files {
		tested[f.Dir] = tested[f.Dir] || f.Test
	}
	for _, slow := range []string{"", "1"} {
		raced := racedPackages(t, slow)
		for _, f := range tree.Files {
			counts := !f.Test || slow != ""
			if counts && tested[f.Dir] && !drivers.MatchString(f.Dir) && !slices.Contains(raced, f.Dir) && isConcurrent(f) {
				t.Errorf("%s starts goroutines or a cluster, but scripts/race.sh leaves its package out with SLOW=%s", f.Path, slow)
			}
		}
	}
}

func isConcurrent(f *File) bool {
	if f.Test {
		return slices.ContainsFunc(f.Syntax.Imports, func(spec *ast.ImportSpec) bool {
			return stringLiteral(spec.Path) == Module+"/internal/test/testcluster"
		})
	}
	for node := range ast.Preorder(f.Syntax) {
		_, statement := node.(*ast.GoStmt)
		if _, method, _ := selectorCall(node); statement || method == "Go" {
			return true
		}
	}
	return false
}

// racedPackages runs scripts/race.sh with a go command that prints `go test -race` instead of running it.
func racedPackages(t *testing.T, slow string) (dirs []string) {
	const script, printer = "../../../scripts/race.sh", `#!/bin/sh
if [ "$1 $2" = "test -race" ]; then echo "$@"; else PATH=${PATH#*:} exec go "$@"; fi`
	bin := t.TempDir()
	if err := os.WriteFile(filepath.Join(bin, "go"), []byte(printer), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(script); err != nil { // this makes a cached result depend on the file
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "bash", script)
	cmd.Env, cmd.Stderr = append(os.Environ(), "TIER=quick", "SLOW="+slow, "PATH="+bin+":"+os.Getenv("PATH")), t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		if arguments, found := strings.CutPrefix(line, "test -race "); found {
			for word := range strings.FieldsSeq(arguments) {
				dirs = append(dirs, strings.TrimPrefix(strings.TrimPrefix(word, Module+"/"), "./"))
			}
		}
	}
	return dirs
}

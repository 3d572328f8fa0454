//go:build lint

package arch

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// violations is a module that breaks each rule of .golangci.yml, next to code that just keeps
// it. Unless its name says new, a file in kv, pbft or wire has the path of a released file.
var violations = []string{
	"go.mod", "module " + Module + "\ngo 1.27\nrequire example.org/m v0.0.0\nreplace example.org/m => ./m\n",
	"m/go.mod", "module example.org/m\n",
	"m/m.go", "package m\n",
	"internal/base/auth/auth.go", "package auth\n",
	"internal/test/testenv/tier.go", "// Package testenv.\npackage testenv\nimport \"testing\"\nfunc Helper(t testing.TB) { t.Skip() }\n",
	"kv/access_test.go", "package kv\nimport \"testing\"\nfunc TestAuthority(*testing.T) {\n" + statements(99) + "}\n",
	"kv/change.go", "package kv\ntype R[T any] int\nfunc (r *R[T]) long() {\n// A comment counts.\n" + statements(68) + "}\n" +
		"func short() {\n" + statements(68) + "}\n",
	"kv/clash.go", "package kv\nfunc init() {\n}\nfunc init() {\n" + statements(80) + "}\n",
	"kv/code.go", "package kv\n" + strings.Repeat("\n", 499),
	"kv/compact.go", "package kv\n" + strings.Repeat("\n", 500),
	"kv/doc.go", "// Package kv.\npackage kv\n\n// TODO: later\n\n/* fine\nTODO #12: later */\n\nvar s = \"// TODO\"\n",
	"kv/execute_test.go", `package kv
import ("testing"; "time")
type decoder struct{}
func (decoder) Skip(int) {}
func TestA(t *testing.T) {
	time.Sleep(1)
	t.Skip("no disk")
	decoder{}.Skip(4)
	// time.Sleep(1)
}
func check(tb testing.TB) { tb.SkipNow() }
func Example() { time.Sleep(1) }
`,
	"node/doc.go", "// Package node.\npackage node\nimport (\"testing\"; \"time\")\nfunc f() { time.Sleep(1) }\nfunc helper(t testing.TB) { t.Skip() }\n",
	"internal/pbft/doc.go", "// Package pbft.\npackage pbft\nimport (\n_ \"bytes\"\n_ \"math/rand/v2\"\n_ \"os\"\n_ \"unsafe\"\n_ \"example.org/m\"\n_ \"sync\"\n)\n",
	"internal/pbft/new_test.go", "package pbft\nimport _ \"time\"\n",
	"sim/doc.go", "// Package sim.\npackage sim\nimport _ \"math/rand/v2\"\n",
	"sim/internal/new/doc.go", "// Package new.\npackage new\nimport _ \"math/rand\"\n",
	"internal/base/wire/doc.go", "// Package wire.\npackage wire\nfunc Fail() error { return nil }\nfunc old() { Fail() }\n",
	"internal/base/wire/new.go", "package wire\nfunc added() { Fail() }\n",
}

// TestLinter runs the golangci-lint that scripts/lint.sh names, with the committed configuration.
func TestLinter(t *testing.T) {
	lint := exec.Command(os.Getenv("GOLANGCI_LINT"), "run", "--output.text.print-issued-lines=false", "--show-stats=false")
	lint.Dir, lint.Stderr = t.TempDir(), t.Output()
	lint.Env = append(lint.Environ(), "GOLANGCI_LINT_CACHE="+t.TempDir()) // cached findings have an earlier run's paths
	if err := os.CopyFS(lint.Dir, tree(t, violations...).FS); err != nil {
		t.Fatal(err)
	}
	out, err := lint.Output()
	if lint.ProcessState.ExitCode() != 1 {
		t.Fatalf("the linter must exit with 1, but: %v\n%s", err, out)
	}
	withoutColumns := regexp.MustCompile(`(\.go:\d+):\d+`).ReplaceAllString(strings.TrimSpace(string(out)), "$1")
	want(t, slices.Sorted(strings.Lines(withoutColumns)),
		"internal/base/auth/auth.go:1: package-comments: should have a package comment",
		"internal/base/wire/new.go:2: Error return value is not checked",
		"internal/base/wire/new.go:2: func added is unused",
		"internal/pbft/doc.go:5: import 'math/rand/v2' is not allowed",
		"internal/pbft/doc.go:6: import 'os' is not allowed",
		"internal/pbft/doc.go:7: import 'unsafe' is not allowed",
		"internal/pbft/doc.go:8: import 'example.org/m' is not allowed",
		"internal/pbft/doc.go:9: import 'sync' is not allowed",
		"kv/access_test.go:3: Function 'TestAuthority' is too long",
		"kv/change.go:3: Function 'long' is too long",
		"kv/clash.go:4: Function 'init' is too long",
		"kv/compact.go:501: file-length-limit",
		`kv/doc.go:4: Line contains TODO/FIXME/XXX`,
		"kv/execute_test.go:11: use of `tb.SkipNow` forbidden",
		"kv/execute_test.go:12: use of `time.Sleep` forbidden",
		"kv/execute_test.go:6: use of `time.Sleep` forbidden",
		"kv/execute_test.go:7: use of `t.Skip` forbidden",
		"node/doc.go:5: use of `t.Skip` forbidden",
		"sim/internal/new/doc.go:3: import 'math/rand' is not allowed",
	)
}

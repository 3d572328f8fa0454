package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

var toyModule = map[string]string{
	"go.mod": "module toy\ngo 1.27\n",
	"quorum/quorum.go": `package quorum
import "errors"
type Size int
func (n Size) Weak() int { return int(n)/3 + 1 }
func Check(n Size) error {
	switch {
	case n == 0: return errors.New("empty")
	case n == 65: return errors.New("large")
	case n == -1: return errors.New("negative")
	}
	return nil
}
func Vouched(n Size, votes int) bool { return votes >= n.Weak() }
func Witnesses(n Size) int { return n.Weak() }
func Spare(n Size) int { return n.Weak() }
func Larger(a, b Size) bool { return a.Weak() > b.Weak() }
type Disk struct{ Synced bool }
func (d *Disk) Sync() error { d.Synced = true; return nil }
func Save(d *Disk) error { return errors.Join(d.Sync()) }
`,
	"quorum/quorum_test.go": `package quorum
import "testing"
func TestOwn(t *testing.T) {
	var d Disk
	Spare(4)
	Witnesses(4)
	if Check(0) == nil || Vouched(4, 1) || Larger(4, 4) || !Larger(7, 4) || Save(&d) != nil || !d.Synced { t.Fatal() }
}
func TestBroken(t *testing.T) { t.Fatal(Spare(4), Check(-1)) }
`,
	"user/user_test.go": `package user
import ("testing"; "toy/quorum")
func TestUser(t *testing.T) {
	if quorum.Check(65) == nil || quorum.Witnesses(4) != 2 { t.Fatal() }
}
`,
	guardsList:   "",
	criticalList: "",
}

// toy is a small module, on which the commands run without a sandbox.
type toy struct {
	*testing.T
	options
}

func newToy(t *testing.T) toy {
	testenv.FullTier(t)
	t.Parallel()
	m := toy{t, options{root: t.TempDir(), cache: t.TempDir(), packages: "quorum", workers: 1}}
	for name, text := range toyModule {
		m.write(name, text)
	}
	return m
}

func (m toy) write(name, text string) {
	path := filepath.Join(m.root, name)
	check(m.T, os.MkdirAll(filepath.Dir(path), 0o700))
	check(m.T, os.WriteFile(path, []byte(text), 0o600))
}

// expect runs a command, and looks for regular expressions in its output.
func (m toy) expect(command string, passes bool, patterns ...string) {
	m.Helper()
	var out strings.Builder
	m.out = &out
	if err := commands[command].run(m.Context(), m.options, scope{"quorum"}); passes != (err == nil) {
		m.Fatalf("%s: got error %v, want success %t\n%s", command, err, passes, &out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(out.String()) {
			m.Errorf("%s: the output lacks %q\n%s", command, pattern, &out)
		}
	}
}

func TestGuards(t *testing.T) {
	m := newToy(t)
	m.expect("guards", false, "UNTESTED\tquorum/quorum.go:9\tCheck\tcase n == -1\n", "3 checks: 2 refuse", "warning: quorum TestBroken")

	const line = "quorum/quorum.go\tCheck\tcase n == "
	m.write(guardsList, "# reasons\n"+line+"-1\tno caller\n"+line+"65\ttiming: rare\n")
	m.expect("guards", true, "1 are listed")

	m.write(guardsList, line+"-1\tno caller\n"+line+"0\tno caller\n"+line+"7\tno caller\n")
	m.expect("guards", false, "STALE.*txt:2.*quorum TestOwn makes it refuse", "STALE.*txt:3.*no such check")
}

func TestOneLineExemptsOneOfTwoEqualChecks(t *testing.T) {
	m := newToy(t)
	m.write("quorum/twins.go", `package quorum
import "errors"
func Twins(n int) error {
	if n == 1 { return errors.New("first") }
	if n--; n == 1 { return errors.New("second") }
	return nil
}`)
	const other, twin = "quorum/quorum.go\tCheck\tcase n == -1\tno caller\n", "quorum/twins.go\tTwins\tn == 1\tno caller\n"
	m.write(guardsList, other+twin)
	m.expect("guards", false, "UNTESTED\tquorum/twins.go")
	m.write(guardsList, other+twin+twin)
	m.expect("guards", true, "3 are listed")
}

func TestCriticalMutants(t *testing.T) {
	m := newToy(t)
	m.expect("critical", false, "killed.*Vouched.*quorum TestOwn", "killed.*Save\tsync.*quorum TestOwn", "killed.*Witnesses.*user TestUser",
		"SURVIVED.*Spare.*no test notices")

	m.write(criticalList, "quorum/quorum.go\tSpare\tn.Weak()\tonly a hint\n")
	m.expect("critical", true, "5 are killed, 1 are explained", "round 3: .* after 0 runs")

	// A kill is forgotten with its test.
	m.write("user/user_test.go", "package user\n")
	m.write(criticalList, "quorum/quorum.go\tGone\tn.Weak()\tonly a hint\n")
	m.expect("critical", false, "SURVIVED.*Witnesses", "STALE.*Gone")
}

// The test passes without the mutant, and then fails for a reason of its own, once or until that is repaired.
func TestUnrelatedFailureKillsNoMutant(t *testing.T) {
	m := newToy(t)
	runs := filepath.Join(t.TempDir(), "runs")
	m.only = "Spare"
	for _, failing := range []string{"len(earlier) == 1", "len(earlier) >= 1"} {
		check(t, os.WriteFile(runs, nil, 0o600))
		m.cache = t.TempDir()
		m.write("quorum/quorum_test.go", fmt.Sprintf(`package quorum
import ("os"; "testing")
func TestUnreliable(t *testing.T) {
	earlier, _ := os.ReadFile(%[1]q)
	os.WriteFile(%[1]q, append(earlier, 0), 0o600)
	if Spare(4); %[2]s { t.Fatal("the disk is full") }
}`, runs, failing))
		m.near = true
		m.expect("critical", false, "open.*Spare", "0 are killed")
	}
	check(t, os.WriteFile(runs, nil, 0o600))
	m.expect("critical", false, "round 3: .* after [1-9] runs")
}

func TestSampleForcesConditionsInAnyPackage(t *testing.T) {
	m := newToy(t)
	m.write("tool/tool.go", "package tool\nfunc Digit(n int) bool { return n >= 0 && n < 10 }\n")
	m.write("tool/tool_test.go", `package tool
import "testing"
func TestDigit(t *testing.T) { if Digit(10) { t.Fatal() } }
`)
	m.packages, m.only = "tool", "always"
	m.expect("sample", true, "killed.*always\tn < 10", "1 killed .* 1 survived")
}

func TestSampleResumes(t *testing.T) {
	m := newToy(t)
	m.out, m.seed = new(strings.Builder), 7
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := judgeSample(stopped, m.options, scope{"quorum"}); !errors.Is(err, errUnfinished) {
		t.Fatalf("a stopped run returns %v", err)
	}
	m.expect("sample", true, "drew 11 covered mutants of 11.* 8 killed .* 3 survived, 0 open",
		"SURVIVED.*guard\tn == -1", "SURVIVED.*bound\tvotes >= n.Weak..\tit makes no difference")
	m.expect("sample", true, "8 killed", "round 3: .* after 1 runs") // of TestBroken
}

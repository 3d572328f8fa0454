package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sitesIn returns the operator and the label of each site in a function's body, either of the forced conditions or of the others.
func sitesIn(t *testing.T, body string, forced bool) (found []string) {
	t.Helper()
	return sitesOf(t, forced, `package quorum
var ErrFull error
func Weak() int
func read() error
func verify() error
func Sync() error
func syncClock()
func reject()
func ignore()
func f(n int, x float64) (bool, error) {`+body+"\nreturn true, nil }")
}

func sitesOf(t *testing.T, forced bool, text string) (found []string) {
	t.Helper()
	f := &sourceFile{name: "p/p.go", text: text, types: &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}}}
	positions := token.NewFileSet()
	syntax, err := parser.ParseFile(positions, f.name, f.text, 0)
	check(t, err)
	f.syntax = syntax
	_, err = new(types.Config).Check("quorum", positions, []*ast.File{syntax}, f.types)
	check(t, err)
	for _, s := range findSites([]*sourceFile{f}) {
		if s.operator.forces() == forced {
			found = append(found, string(s.operator)+" "+s.label())
		}
	}
	return found
}

func TestSites(t *testing.T) {
	for body, want := range map[string]string{
		"if n == 0 || n == 9 { return false, ErrFull }":                                                             "check n == 0 || n == 9; guard n == 0; guard n == 9",
		"if err := verify(); err != nil { return false, err }":                                                      "check err != nil (after verify); guard err != nil",
		"if err := read(); err != nil { return false, err }":                                                        "drop if err := read(); err != nil { return false, err }",
		"switch n { case 1: default: reject() }":                                                                    "check default; drop reject()",
		"if n == 1 { ignore(); return true, nil }":                                                                  "check n == 1; guard n == 1; drop ignore()",
		"if n == 1 { x = 1 } else { return false, ErrFull }":                                                        "drop x = 1; check else of n == 1",
		"panic(0) }; func has(n int) bool { if n == 1 { return false }; panic(0) }; func g() (bool, error) {":       "guard n == 1",
		"panic(0) }; func validSeat(n int) bool { if n == 1 { return false }; panic(0) }; func g() (bool, error) {": "check n == 1; guard n == 1",
		"for range n { if n == 1 { continue } }":                                                                    "guard n == 1",
		"if n == 1 { return true, nil }; if x < 1 { panic(1) }":                                                     "",
		"if n >= Weak() { n++; n++ }":                                                                               "bound n >= Weak(); quorum n >= Weak(); drop n++; drop n++ #2",
		"syncClock(); if n == 1 { return true, Sync() }":                                                            "drop syncClock(); sync Sync()",
	} {
		if got := strings.Join(sitesIn(t, body, false), "; "); got != want {
			t.Errorf("%s\n got %s\nwant %s", body, got, want)
		}
	}
}

func TestEachRuleOfADecoderIsACheck(t *testing.T) {
	const source = `
type Coder struct{}
func (*Coder) Require(bool) {}
func f(c *Coder, n int) { c.Require(n != 1 && (n == 2 || n == 3)) }`
	const drop = "drop c.Require(n != 1 && (n == 2 || n == 3))"
	for name, want := range map[string]string{"codec": drop + "; check Require n != 1; check Require (n == 2 || n == 3)", "other": drop} {
		if got := strings.Join(sitesOf(t, false, "package "+name+source), "; "); got != want {
			t.Errorf("package %s\n got %s\nwant %s", name, got, want)
		}
	}
}

func TestForcedConditions(t *testing.T) {
	for body, want := range map[string]string{
		"if n == 1 { x = 1 }":                    "never n == 1; always n == 1",
		"if n == 1 || n == 2 { x = 1 }":          "always n == 1 || n == 2; never n == 1; never n == 2",
		"return n != 1 && (n != 2 && true), nil": "always n != 1; always n != 2",
	} {
		if got := strings.Join(sitesIn(t, body, true), "; "); got != want {
			t.Errorf("%s\n got %s\nwant %s", body, got, want)
		}
	}
}

func TestSampleIsUniformAndStable(t *testing.T) {
	var all []*site
	for _, key := range strings.Fields("a b c d") {
		all = append(all, &site{key: key})
	}
	first := map[*site]int{}
	for seed := range uint64(1000) {
		order := shuffled(all, seed)
		first[order[0]]++
		if !slices.Equal(shuffled(all[1:], seed), slices.DeleteFunc(order, among(all[0]))) {
			t.Fatalf("seed %d: the loss of one mutant changes the order of the others", seed)
		}
	}
	for _, x := range all {
		if first[x] < 200 || first[x] > 300 {
			t.Errorf("%s comes first with %d of 1,000 seeds", x.key, first[x])
		}
	}
}

func TestScope(t *testing.T) {
	s := scope{"./pbft/...", "node"}
	for dir, want := range map[string]bool{"pbft": true, "pbft/internal/message": true, "pbftx": false, "node": true, "node/s3": false} {
		if s.has(dir) != want {
			t.Errorf("has(%q) = %t", dir, !want)
		}
	}
}

func TestLoadedProgressTakesFurtherResults(t *testing.T) {
	s := &search{build: &build{dir: t.TempDir(), digest: "overlay"}, options: options{cache: t.TempDir()}}
	for _, passed := range [][]*site{nil, {{key: "a"}}} {
		var err error
		s.progress, err = loadProgress(s.progressFile(), s.build)
		check(t, err)
		check(t, s.acquit("p TestP", passed))
		check(t, s.save())
	}
	if !s.progress.Tests["p TestP"].Passed["a"] {
		t.Error("the result is lost")
	}
}

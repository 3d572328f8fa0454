package arch

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

// tree makes a Tree of files given as path, text, path, text…, and the module's .golangci.yml.
func tree(t *testing.T, files ...string) *Tree {
	t.Helper()
	config, err := os.ReadFile("../../../" + lintFile)
	if err != nil {
		t.Fatal(err)
	}
	root := fstest.MapFS{lintFile: {Data: config}}
	for i := 0; i < len(files); i += 2 {
		root[files[i]] = &fstest.MapFile{Data: []byte(files[i+1])}
	}
	tr, err := Load(root)
	if err != nil {
		t.Fatal(err)
	}
	return tr
}

// want holds complaints against fragments, one complaint a fragment, in order.
func want(t *testing.T, bad []string, fragments ...string) {
	t.Helper()
	if len(bad) != len(fragments) {
		t.Fatalf("%d complaints, want %d:\n%s", len(bad), len(fragments), strings.Join(bad, "\n"))
	}
	for i, fragment := range fragments {
		if !strings.Contains(bad[i], fragment) {
			t.Errorf("complaint %q lacks %q", bad[i], fragment)
		}
	}
}

func TestRooms(t *testing.T) {
	tr := tree(t,
		"ARCHITECTURE.md", "`internal/pbft` `kv` `internal/base/wire` `sim` `cmd`",
		"attic/a.go", "package attic\n",
		"cmd/tagma/main.go", "package main\nimport _ \""+Module+"/internal/state/storage\"\n",
		"internal/host/host.go", "package host\n",
		"internal/attic/a.go", "package attic\n",
		"internal/test/arch/a.go", "package arch\nimport _ \""+Module+"/internal/pbft\"\n",
		"kv/kv.go", "package kv\nimport _ \""+Module+"/internal/pbft\"\n",
		"kv/kv_test.go", "package kv\nimport _ \""+Module+"/sim\"\n",
		"kv/sub/a.go", "package sub\nimport _ \""+Module+"/kv\"\n",
		"internal/pbft/pbft.go", "package pbft\nimport _ \""+Module+"/internal/base/wire\"\n",
		"sim/sim.go", "package sim\nimport _ \""+Module+"/internal/test/arch\"\n",
		"internal/base/wire/wire.go", "package wire\nimport _ \""+Module+"/internal/pbft\"\n",
	)
	want(t, CheckRooms(tr),
		`attic/a.go:1: room "attic" is unknown`,
		`internal/attic/a.go:1: room "internal/attic" is unknown`,
		"internal/base/wire/wire.go:2: internal/base/wire (row 1) imports internal/pbft (row 5)",
		"kv/kv.go:2: kv (row 5) imports internal/pbft (row 5)",
		"sim/sim.go:2: sim imports internal/test/arch, which is in no row",
		"ARCHITECTURE.md:1: does not mention the room `internal/host`",
	)
}

func TestLoadSkipsWhatIsNotOurs(t *testing.T) {
	tr := tree(t,
		"go.mod", "module x\n",
		".cache/a.go", "package a\n",
		"bench/go.mod", "module y\n",
		"bench/a.go", "package a\n",
		"bin/a.go", "package a\n",
		"kv/testdata/a.go", "package a\n",
		"kv/half.go", "package kv\nfunc (",
	)
	if len(tr.Files) != 0 {
		t.Fatalf("loaded %v", tr.Files[0].Path)
	}
	want(t, tr.Broken, "kv/half.go:2:7: ")
}

func TestPure(t *testing.T) {
	tr := tree(t,
		"internal/host/host.go", "package host\nimport _ \""+Module+"/internal/state/storage\"\nimport _ \""+Module+"/internal/pbft\"\n",
		"node/node.go", "package node\nimport \"time\"\nfunc f() { go time.Now() }\n",
		"internal/pbft/pbft.go", `package pbft
import (
	"bytes"
	"math/rand/v2"
	"time"
	"unsafe"
	"example.org/m"
)
var c chan int
func f(x int) float64 {
	go f(1)
	select {}
	c <- 1
	return float64(<-c)
}
var d time.Duration = time.Since(time.Unix(0, 0))
`,
		"internal/pbft/pbft_test.go", "package pbft\nimport \"time\"\nvar c2 chan float64\n",
		"sim/sim.go", "package sim\nimport \"math/rand/v2\"\nimport _ \""+Module+"/internal/state/storage\"\n",
	)
	want(t, CheckPure(tr),
		`internal/host/host.go:2: internal/host is pure and may not import "`+Module+`/internal/state/storage"`,
		"internal/pbft/pbft.go:9: internal/pbft is pure and may not use channels",
		"internal/pbft/pbft.go:10: internal/pbft is pure and may not use float64",
		"internal/pbft/pbft.go:11: internal/pbft is pure and may not use a go statement",
		"internal/pbft/pbft.go:12: internal/pbft is pure and may not use select",
		"internal/pbft/pbft.go:13: internal/pbft is pure and may not use a channel send",
		"internal/pbft/pbft.go:14: internal/pbft is pure and may not use float64",
		"internal/pbft/pbft.go:14: internal/pbft is pure and may not use a channel receive",
		"internal/pbft/pbft.go:16: internal/pbft is pure and may not use time.Since",
	)
}

func TestMaps(t *testing.T) {
	tr := tree(t,
		"internal/base/wire/wire.go", "package wire\ntype Set map[int]bool\nfunc Make() (s struct{ In Set }) { return }\n",
		"node/node.go", "package node\nfunc f() { for range map[int]int{} {} }\n",
		"internal/pbft/pbft.go", `package pbft
import (
	"example.org/unknown"
	m "maps"
	"slices"
	"github.com/tagma-db/tagma/internal/base/wire"
)
type Replica struct { some map[string][]map[int]int; ring []int }
func (r *Replica) step() {
	for range r.some { }
	for _, x := range r.some["a"] { for range x { } }
	for range r.ring { }
	local := make(map[int]int)
	for range local { }
	for range m.Clone(local) { }
	for range wire.Make().In { }
	for range unknown.Thing() { }
	//order-free: sums commute
	for range local { }
	for range local { } //order-free: sums commute
	for range local { } //order-free:
	for range slices.Sorted(m.Keys(local)) { }
	for range slices.SortedFunc(m.Values(local), nil) { }
	for range m.Keys(local) { }
	//order-free: nothing here
	for range 3 { }
}
func generic[M ~map[K]V, K comparable, V any](x M) { for range x { } }
`)
	bad, marks := CheckMaps(tr)
	var where []string
	for _, line := range bad {
		where = append(where, strings.Join(strings.Fields(line)[:2], " "))
	}
	want(t, where,
		"internal/pbft/pbft.go:10: iteration", "internal/pbft/pbft.go:11: iteration", "internal/pbft/pbft.go:14: iteration",
		"internal/pbft/pbft.go:15: iteration", "internal/pbft/pbft.go:16: iteration", "internal/pbft/pbft.go:21: iteration",
		"internal/pbft/pbft.go:24: iteration", "internal/pbft/pbft.go:28: iteration", "internal/pbft/pbft.go:25: order-free",
	)
	if len(marks) != 1 || marks["internal/pbft"] != 3 {
		t.Errorf("marks %v, want 3 in internal/pbft", marks)
	}
}

func statements(n int) string { return strings.Repeat("\t_ = 1\n", n) }

func TestFuncLiterals(t *testing.T) {
	tr := tree(t, "kv/b.go", "package kv\nvar g = func() {\n"+statements(68)+"}\nvar f = []func(){func() {\n"+statements(69)+"}}\n")
	want(t, CheckFuncLiterals(tr), "kv/b.go:72: a function literal has 71 lines")
}

func TestLongFunctions(t *testing.T) {
	config := `linters: {exclusions: {rules: [{linters: [funlen], path: ^kv/a, text: 'long. is too long \(72 '}]}}`
	long := func(n int) string { return "package kv\nfunc long() {\n" + statements(n) + "}\n" }
	want(t, CheckLongFunctions(tree(t, lintFile, config, "kv/a.go", long(72))))
	for _, changed := range []string{long(73), long(71), long(68), "package kv\n"} {
		want(t, CheckLongFunctions(tree(t, lintFile, config, "kv/a.go", changed, "kv/b.go", long(72))), "lower its number or delete it")
	}
}

func TestMainIsShort(t *testing.T) {
	text := func(n int) string { return "package main\n" + strings.Repeat("\n", n-1) }
	tr := tree(t, "cmd/a/main.go", text(49), "cmd/b/main.go", text(50))
	want(t, CheckMain(tr), "cmd/b/main.go:1: has 50 lines; keep it under 50")
}

func TestUnlinted(t *testing.T) {
	tr := tree(t,
		"kv/a_windows.go", "package kv\n",
		"node/a_other.go", "//go:build !unix\n\npackage node\n",
		"node/b_other.go", "//go:build !unix\n\npackage node\n"+strings.Repeat("\n", 68),
		"node/c_darwin.go", "package node\nimport \"testing\"\n",
		"node/d_test.go", "//go:build soak\n\npackage node\n",
		"node/e_test.go", "//go:build deploy\n\npackage node\n//nolint:errcheck // why\n//nolint\n//nolint:errcheck,funlen\n//revive:disable\n",
	)
	want(t, CheckUnlinted(tr), "kv/a_windows.go:1", "node/b_other.go:1", "node/c_darwin.go:1", "node/d_test.go:1",
		"node/e_test.go:5", "node/e_test.go:6", "node/e_test.go:7")
}

package api

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

const module = "github.com/tagma-db/tagma"

func public(path string) bool { return !strings.Contains(path+"/", "/internal/") }

// TestReleasedAPI compares the working tree with the recorded API of each release.
func TestReleasedAPI(t *testing.T) {
	testenv.FullTier(t)
	for _, release := range compat.Releases() {
		t.Run(release.String(), func(t *testing.T) {
			released := readRecorded(t, release)
			var paths []string
			for _, p := range released {
				paths = append(paths, p.Path())
			}
			for _, change := range incompatible(released, load(t, testcluster.Source(t), paths)) {
				t.Errorf("incompatible with the release: %s", change)
			}
		})
	}
}

func incompatible(old, current []*types.Package) (changes []string) {
	for _, c := range apidiff.Changes(flatten(old), flatten(current)).Changes {
		if !c.Compatible {
			changes = append(changes, strings.ReplaceAll(c.Message, "Tagma/", ""))
		}
	}
	return changes
}

// list adds no build flag, so that it finds the packages that `go test` has compiled.
func list(t *testing.T, dir string, args ...string) []string {
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list", "-buildvcs=false"}, args...)...)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(out)), "\n")
}

// load reads packages from the compiler's export data.
func load(t *testing.T, dir string, paths []string) (packages []*types.Package) {
	files := map[string]string{}
	for _, line := range list(t, dir, append([]string{"-export", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...) {
		path, file, _ := strings.Cut(line, " ")
		files[path] = file
	}
	from := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(files[path]) })
	for _, path := range paths {
		p, err := from.Import(path)
		if err != nil {
			t.Fatal(err)
		}
		packages = append(packages, p)
	}
	return packages
}

// TestMovedTypes checks the check: moving types behind aliases is compatible, also for
// other packages that use them, and breaking a moved type is still noticed.
func TestMovedTypes(t *testing.T) {
	const declarations = `type T struct{ Field int }; func (T) Method(K) {}; type K int; const C K = 1; type I interface{ Method(K) }`
	const user = `import "` + module + `/a"; func Use(*a.T) {}`
	const aliases = `import m "` + module + `/internal/m"; type T = m.T; type K = m.K; type I = m.I; const C = m.C`
	old := sources{}
	before := []*types.Package{old.add(t, "a", declarations), old.add(t, "b", user)}
	for _, c := range []struct{ from, to, want string }{
		{"", "", ""},
		{"Field int", "Field, Added int", ""},
		{"Field int", "", "a.T.Field: removed"},
		{"Field int", "Field uint", "a.T.Field: changed"},
		{"func (T) Method(K) {};", "", "a.T.Method: removed"},
		{"(T) Method(K)", "(T) Method(int)", "a.T.Method: changed"},
		{"{ Method(K) }", "{ Method(K); Added() }", "Added: added"},
		{"K = 1", "K = 2", "a.C: value changed"},
		{"type K = m.K;", "", "a.K: removed"},
		{"type T = m.T", "type T m.T", "a.T.Method: removed"},
		{"*a.T", "a.T", "b.Use: changed"},
	} {
		edit, moved := strings.NewReplacer(c.from, c.to).Replace, sources{}
		moved.add(t, "internal/m", edit(declarations))
		got := strings.Join(incompatible(before, []*types.Package{moved.add(t, "a", edit(aliases)), moved.add(t, "b", edit(user))}), "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%q -> %q: got %q, want %q", c.from, c.to, got, c.want)
		}
	}
}

// TestGenericTypes checks that the comparison sees type parameters and type arguments.
func TestGenericTypes(t *testing.T) {
	const declarations = `type Map[K comparable, V any] struct{ Last V }; func (Map[K, V]) Get(K) (v V) { return }
		func New[K comparable, V any]() *Map[K, V] { return nil }; type Tag[T any] struct{}; func Count(Tag[int]) {}`
	before := []*types.Package{sources{}.add(t, "a", declarations)}
	for _, c := range []struct{ from, to, want string }{
		{"", "", ""},
		{"V", "Value", ""},
		{"Last V", "Last K", "Last: changed"},
		{"Get(K)", "Get(V)", "Get: changed"},
		{"Tag[T any]", "Tag[T comparable]", "a.Tag: changed"},
		{"Tag[int]", "Tag[uint]", "a.Count: changed"},
	} {
		after := []*types.Package{sources{}.add(t, "a", strings.ReplaceAll(declarations, c.from, c.to))}
		got := strings.Join(incompatible(before, after), "\n")
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%q -> %q: got %q, want %q", c.from, c.to, got, c.want)
		}
	}
}

// sources are type-checked packages by import path.
type sources map[string]*types.Package

func (s sources) Import(path string) (*types.Package, error) { return s[path], nil }

func (s sources) add(t *testing.T, dir, text string) *types.Package {
	path, positions := module+"/"+dir, token.NewFileSet()
	file, err := parser.ParseFile(positions, "", "package "+strings.TrimPrefix(dir, "internal/")+"; "+text, 0)
	if err == nil {
		s[path], err = (&types.Config{Importer: s}).Check(path, positions, []*ast.File{file}, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s[path]
}

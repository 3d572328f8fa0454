package api

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// fileMarker begins the line that precedes each package in a recorded file. The import path follows it.
const fileMarker = "// Import path: "

// TestRecordedAPI requires that each recorded API equals that of the release's source.
// scripts/golden.sh has it write the file first.
func TestRecordedAPI(t *testing.T) {
	testenv.LongTier(t)
	for _, release := range compat.Releases() {
		t.Run(release.String(), func(t *testing.T) {
			source := release.Source(t)
			paths := list(t, source, "-f", `{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}`, "./...")
			compiled := load(t, source, slices.DeleteFunc(paths, func(path string) bool { return !public(path) }))
			if os.Getenv("RECORD_RELEASE") == release.String() {
				check(t, os.WriteFile(recordedFile(release), []byte(declare(compiled)), 0o644))
			}
			recorded := readRecorded(t, release)
			for _, change := range slices.Concat(incompatible(compiled, recorded), incompatible(recorded, compiled)) {
				t.Errorf("%s differs from the release; run make golden: %s", recordedFile(release), change)
			}
		})
	}
}

func recordedFile(r compat.Release) string { return filepath.Join("testdata", r.String()+".txt") }

// readRecorded returns the public packages of a release. The types of other modules are those of the working tree.
func readRecorded(t *testing.T, release compat.Release) (packages []*types.Package) {
	text, err := os.ReadFile(recordedFile(release))
	check(t, err)
	r := &recording{positions: token.NewFileSet(), files: map[string]*ast.File{}, checked: sources{}}
	var paths, outside []string
	for _, file := range strings.Split(string(text), fileMarker)[1:] {
		path, source, _ := strings.Cut(file, "\n")
		r.files[path], err = parser.ParseFile(r.positions, path, source, 0)
		check(t, err)
		if public(path) {
			paths = append(paths, path)
		}
		for _, spec := range r.files[path].Imports {
			if imported := strings.Trim(spec.Path.Value, `"`); !strings.HasPrefix(imported, module) {
				outside = append(outside, imported)
			}
		}
	}
	if len(paths) == 0 {
		t.Fatalf("%s has no public package; run make golden", recordedFile(release))
	}
	for _, p := range load(t, testcluster.Source(t), outside) {
		r.checked[p.Path()] = p
	}
	for _, path := range paths {
		p, err := r.Import(path)
		check(t, err)
		packages = append(packages, p)
	}
	return packages
}

// recording type-checks each package of a recorded file when it is first imported.
type recording struct {
	positions *token.FileSet
	files     map[string]*ast.File // by import path
	checked   sources
}

func (r *recording) Import(path string) (p *types.Package, err error) {
	if r.checked[path] == nil {
		config := types.Config{Importer: r, IgnoreFuncBodies: true}
		r.checked[path], err = config.Check(path, r.positions, []*ast.File{r.files[path]}, nil)
	}
	return r.checked[path], err
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

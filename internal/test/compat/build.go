package compat

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// Release is a commit whose programs and data must keep working.
type Release string

// The releases, numbered by the newest protocol version that they know.
const (
	Release1 Release = "64d84da4b9dea6f1f2c13c9d49506c7ff758c46c"
	Release2 Release = "357cff8aab7db381a4b86d19bec1f273fc66a7a6"
	Release3 Release = "ac287e0f09f561062d55352d3d9e85a5e70a428f"
)

// Binary returns the path of the release's tagma, built from its Source.
func (r Release) Binary(t testing.TB) string {
	t.Helper()
	source := r.Source(t)
	binary := filepath.Join(source, "bin", "tagma")
	cached(t, binary, func(path string) { check(t, testenv.Build(source, path, "./cmd/tagma")) })
	return binary
}

// Program builds the main.go in a directory of the working tree with the release's packages, and returns its path.
func (r Release) Program(t testing.TB, dir string) string {
	t.Helper()
	source, out, name := r.Source(t), t.TempDir(), filepath.Base(dir)
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
		filepath.Join(source, "cmd", name, "main.go"): filepath.Join(testcluster.Source(t), dir, "main.go")}})
	check(t, err)
	check(t, os.WriteFile(filepath.Join(out, "overlay.json"), overlay, 0o600))
	testcluster.NewCLI(t, "go").In(source).Output("build", "-overlay", filepath.Join(out, "overlay.json"), "-o", out, "./cmd/"+name)
	return filepath.Join(out, name)
}

// Source returns a directory with the release's source, which must not be modified. Its
// path is stable, so that Go's build cache applies to it.
//
// It needs the git history, and so puts the test into the full tier.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	testenv.FullTier(t)
	root := testcluster.Source(t)
	if out, err := exec.Command("git", "-C", root, "cat-file", "-e", string(r)+"^{commit}").CombinedOutput(); err != nil {
		t.Fatalf("this test needs release %.7s from the git history; use a full clone, or run `git fetch --unshallow` (%v: %s)", r, err, bytes.TrimSpace(out))
	}
	cache, err := os.UserCacheDir()
	check(t, err)
	source := filepath.Join(cache, "tagma-compat", string(r))
	cached(t, source, func(path string) {
		check(t, extract(strings.NewReader(testcluster.NewCLI(t, "git").In(root).Output("archive", string(r))), path))
	})
	return source
}

// cached creates path unless it exists. It appears atomically, because the tests of
// several packages may want it at once.
func cached(t testing.TB, path string, create func(path string)) {
	t.Helper()
	exists := func() bool {
		_, err := os.Stat(path)
		return err == nil
	}
	if exists() {
		return
	}
	check(t, os.MkdirAll(filepath.Dir(path), 0o755))
	staging, err := os.MkdirTemp(filepath.Dir(path), "staging-")
	check(t, err)
	defer func() { check(t, os.RemoveAll(staging)) }()
	staged := filepath.Join(staging, filepath.Base(path))
	create(staged)
	if err := os.Rename(staged, path); !exists() {
		t.Fatal(err)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

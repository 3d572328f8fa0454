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

// Release is the commit of a release.
type Release string

const (
	// NewestRelease is the one whose programs must keep working, and whose nodes may run beside those of this build.
	// No test runs an older one. Fixtures and transcripts stand for those.
	NewestRelease Release = "4b7db68bde4f6391574c94b17d18bfeb19987d3e"
	// NewestVersion is its tag. It differs from the version of this build, which is how tests of packages and images tell them apart.
	NewestVersion = "v0.8.0"
)

// String returns the abbreviated commit, which names the release in subtests and recorded files.
func (r Release) String() string { return string(r[:7]) }

// Protocol returns the newest protocol version that the release knows.
func (Release) Protocol() int { return 8 }

// Binary returns the path of the release's tagma, built from its Source.
func (r Release) Binary(t testing.TB) string {
	t.Helper()
	source := r.Source(t)
	binary := filepath.Join(source, "bin", "tagma")
	cached(t, binary, func(path string) { build(t, source, "-o", path, "./cmd/tagma") })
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
	build(t, source, "-overlay", filepath.Join(out, "overlay.json"), "-o", out, "./cmd/"+name)
	return filepath.Join(out, name)
}

// build runs `go build` in a release's source. With -trimpath, a package that has not changed
// since the release shares its entry in the build cache with the working tree.
func build(t testing.TB, source string, args ...string) {
	t.Helper()
	testcluster.NewCLI(t, "go").In(source).Output(append([]string{"build", "-trimpath", "-buildvcs=false", "-ldflags=-w"}, args...)...)
}

// Source returns a directory with the release's source, which must not be modified.
//
// It needs the git history, and so puts the test into the full tier. Call it, like Binary and
// Program, at the start of a test or subtest, because it leaves out the rest.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	testenv.FullTier(t)
	root := testcluster.Source(t)
	if out, err := exec.Command("git", "-C", root, "cat-file", "-e", string(r)+"^{commit}").CombinedOutput(); err != nil {
		t.Fatalf("this test needs release %s from the git history; use a full clone, or run `git fetch --unshallow` (%v: %s)", r, err, bytes.TrimSpace(out))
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

package compat

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// Release is a commit whose data must open in every later build.
type Release string

// The releases, numbered by the newest protocol version that they know.
const (
	Release1 Release = "64d84da4b9dea6f1f2c13c9d49506c7ff758c46c"
	Release2 Release = "357cff8aab7db381a4b86d19bec1f273fc66a7a6"
	Release3 Release = "ac287e0f09f561062d55352d3d9e85a5e70a428f"
	Release4 Release = "e8da1be878414f75eaa68063bb7493180825d194"
	Release5 Release = "6e5939f563ed058b192ca0c1191b890b68d41c6a"
	Release6 Release = "936e6015dabedf966696b72133ff76c4ae3b90fe"
	Release7 Release = "6b7cf1347f0592d312e3bc968b52f7c6d6b46006"
	Release8 Release = "4b7db68bde4f6391574c94b17d18bfeb19987d3e"

	// NewestRelease is the one whose programs must keep working, and whose nodes may run beside those of this build.
	NewestRelease = Release8
	// NewestVersion is its tag. It differs from the version of this build, which is how tests of packages and images tell them apart.
	NewestVersion = "v0.8.0"
)

// Releases returns all releases, oldest first.
func Releases() []Release {
	return []Release{Release1, Release2, Release3, Release4, Release5, Release6, Release7, Release8}
}

// String returns the abbreviated commit, which names the release in subtests and recorded files.
func (r Release) String() string { return string(r[:7]) }

// Protocol returns the newest protocol version that the release knows.
func (r Release) Protocol() int {
	return slices.Index(Releases(), r) + 1
}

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
// It needs the git history, and so puts the test into the full tier. Compiling a release takes
// a minute, so the older ones put it into the long tier. Call it, like Binary and
// Program, at the start of a test or subtest, because it leaves out the rest.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	testenv.FullTier(t)
	if r != NewestRelease {
		testenv.LongTier(t)
	}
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

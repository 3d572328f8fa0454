package compat

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

// Release is a commit whose programs and data must keep working.
type Release string

// The releases, numbered by the newest protocol version that they know.
const (
	Release1 Release = "64d84da4b9dea6f1f2c13c9d49506c7ff758c46c"
	Release2 Release = "357cff8aab7db381a4b86d19bec1f273fc66a7a6"
)

// requireVariable, if set, makes a missing release a failure instead of a skip.
const requireVariable = "REQUIRE_RELEASES"

// Binary returns the path of the release's tagma, built from its Source.
func (r Release) Binary(t testing.TB) string {
	t.Helper()
	source := r.Source(t)
	binary := filepath.Join(source, "bin", "tagma")
	cached(t, binary, func(path string) { check(t, testenv.Build(source, path, "./cmd/tagma")) })
	return binary
}

// CurrentBinary builds tagma from the working tree and returns its path, which is
// valid until the test ends.
func CurrentBinary(t testing.TB) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "tagma")
	check(t, testenv.Build(CurrentSource(t), binary, "./cmd/tagma"))
	return binary
}

// CurrentSource returns the root of the working tree.
func CurrentSource(t testing.TB) string {
	t.Helper()
	root := string(bytes.TrimSpace(output(t, "", "go", "list", "-m", "-f", "{{.Dir}}", "github.com/tagma-db/tagma")))
	// go test reuses a cached result unless the test itself has looked at what changed.
	check(t, filepath.WalkDir(root, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == ".git" {
			return fs.SkipDir
		}
		return nil // other tests may create and delete files meanwhile
	}))
	return root
}

// Source returns a directory with the release's source, which must not be modified. Its
// path is stable, so that Go's build cache applies to it.
//
// It skips the test if the git history lacks the release. No other test may skip.
func (r Release) Source(t testing.TB) string {
	t.Helper()
	root := CurrentSource(t)
	_, _ = os.Stat(filepath.Join(root, ".git", "shallow")) // so that a cached skip ends with `git fetch --unshallow`
	if out, err := exec.Command("git", "-C", root, "cat-file", "-e", string(r)+"^{commit}").CombinedOutput(); err != nil {
		reason := fmt.Sprintf("this test needs release %.7s from the git history; use a full clone, or run `git fetch --unshallow` (%v: %s)", r, err, bytes.TrimSpace(out))
		if os.Getenv(requireVariable) != "" {
			t.Fatalf("%s is set, and %s", requireVariable, reason)
		}
		t.Skip(reason)
	}
	cache, err := os.UserCacheDir()
	check(t, err)
	source := filepath.Join(cache, "tagma-compat", string(r))
	cached(t, source, func(path string) {
		check(t, extract(bytes.NewReader(output(t, root, "git", "archive", string(r))), path))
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

// output runs a program that must succeed and returns its standard output.
func output(t testing.TB, dir, program string, args ...string) []byte {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, exit.Stderr)
	}
	check(t, err)
	return out
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

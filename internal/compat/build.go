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
)

// Release is the commit whose programs and data must keep working.
const Release = "64d84da4b9dea6f1f2c13c9d49506c7ff758c46c"

// ReleasedBinary returns the path of the released tagma, built from git history.
func ReleasedBinary(t testing.TB) string {
	t.Helper()
	source := ReleasedSource(t)
	binary := filepath.Join(source, "bin", "tagma")
	cached(t, binary, func(path string) { build(t, source, path) })
	return binary
}

// CurrentBinary builds tagma from the working tree and returns its path, which is
// valid until the test ends. Linking takes seconds, so share it among subtests.
func CurrentBinary(t testing.TB) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "tagma")
	build(t, CurrentSource(t), binary)
	return binary
}

func build(t testing.TB, source, binary string) {
	t.Helper()
	output(t, source, "go", "build", "-buildvcs=false", "-ldflags=-w", "-o", binary, "./cmd/tagma")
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

// ReleasedSource returns a directory with the released source, which must not be
// modified. Its path is stable, so that Go's build cache applies to it.
func ReleasedSource(t testing.TB) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	check(t, err)
	source := filepath.Join(cache, "tagma-compat", Release)
	cached(t, source, func(path string) {
		root := CurrentSource(t)
		if err := exec.Command("git", "-C", root, "cat-file", "-e", Release+"^{commit}").Run(); err != nil {
			t.Fatalf("the released commit %s is not in the git history of %s (%v); use a full clone, or run `git fetch --unshallow`", Release, root, err)
		}
		check(t, extract(bytes.NewReader(output(t, root, "git", "archive", Release)), path))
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

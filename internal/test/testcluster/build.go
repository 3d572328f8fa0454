package testcluster

import (
	"bytes"
	"fmt"
	"io/fs"
	"log"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

var (
	packageDir, _ = os.Getwd() // before any test changes the working directory
	binaries      string       // the directory for built programs, set by Main
	builds        sync.Map     // by package: a func() error that builds it once
)

// Main is the TestMain of a package that calls Tagma or Program, or whose tests mostly wait
// for clusters.
func Main(m *testing.M) {
	var err error
	if binaries, err = os.MkdirTemp("", "tagma-test-"); err != nil {
		log.Fatal(err)
	}
	testenv.RaiseParallelism()
	m.Run()
	if err := os.RemoveAll(binaries); err != nil {
		log.Fatal(err)
	}
}

// Tagma returns the path of the working tree's tagma.
func Tagma(t T) string {
	t.Helper()
	return Program(t, "cmd/tagma")
}

// Program returns the path of a program, given its directory in the working tree. The
// first call builds it.
func Program(t T, dir string) string {
	t.Helper()
	if binaries == "" {
		t.Fatalf("the package's TestMain must call testcluster.Main")
	}
	root := Source(t)
	build, _ := builds.LoadOrStore(dir, sync.OnceValue(func() error { return testenv.Build(root, binaries, "./"+dir) }))
	check(t, build.(func() error)())
	return filepath.Join(binaries, path.Base(dir))
}

// Source returns the root of the working tree, and makes the package's cached test result
// depend on every file in it.
func Source(t T) string {
	t.Helper()
	root, err := source()
	check(t, err)
	return root
}

var source = sync.OnceValues(func() (string, error) {
	list := exec.Command("go", "list", "-C", packageDir, "-m", "-f", "{{.Dir}}", "github.com/tagma-db/tagma")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w", list, err)
	}
	root := string(bytes.TrimSpace(out))
	// go test reuses a cached result unless the test itself has looked at what changed.
	return root, filepath.WalkDir(root, func(_ string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == ".git" {
			return fs.SkipDir
		}
		return nil // other tests may create and delete files meanwhile
	})
})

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
	"strings"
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
	if err := os.Setenv("XDG_STATE_HOME", filepath.Join(binaries, "state")); err != nil { // for the logins that commands save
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
// depend on every file in it apart from the manual. A page counts only if the test itself reads it.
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
	// Errors are ignored, because other tests may create and delete files meanwhile.
	return root, WalkCode(root, func(string, fs.DirEntry, error) error { return nil })
})

// WalkCode is filepath.WalkDir without docs, and without the root's pages and hidden files.
//
// go test reuses a cached result unless the test itself has looked at what changed, and to open a
// directory is to look at all its entries. So another process lists the root, which has README.md.
func WalkCode(root string, visit fs.WalkDirFunc) error {
	names, err := exec.Command("ls", root).Output()
	if err != nil {
		return fmt.Errorf("listing %s: %w", root, err)
	}
	for line := range strings.Lines(string(names)) {
		name := strings.TrimSuffix(line, "\n")
		if name == "docs" || path.Ext(name) == ".md" {
			continue
		}
		if err := filepath.WalkDir(filepath.Join(root, name), visit); err != nil {
			return err
		}
	}
	return nil
}

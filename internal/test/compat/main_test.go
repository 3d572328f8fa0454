package compat

import (
	"log"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

var buildCurrent func() (string, error)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tagma-compat-")
	if err != nil {
		log.Fatal(err)
	}
	buildCurrent = sync.OnceValues(func() (string, error) {
		return filepath.Join(dir, "tagma"), testenv.Build("../../..", dir, "./cmd/tagma")
	})
	testenv.RaiseParallelism()
	m.Run()
	if err := os.RemoveAll(dir); err != nil {
		log.Fatal(err)
	}
}

// sharedBinary is CurrentBinary, linked once for all tests of this package.
func sharedBinary(t *testing.T) string {
	t.Helper()
	CurrentSource(t) // makes the cached test result depend on the source
	binary, err := buildCurrent()
	check(t, err)
	return binary
}

package platform

import (
	"bytes"
	"flag"
	"io/fs"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
)

// Shell returns a command that runs a bash script in some place, such as on one host.
type Shell func(script string) *exec.Cmd

// Manual runs the blocks of the manual for the test of one platform, and records which have run.
// It is safe for concurrent use.
type Manual struct {
	checkout fs.FS

	mu      sync.Mutex
	pending []Block // marked for the platform and not yet run, in the order of the pages
}

// OpenManual reads the manual of a checkout. When t ends, it fails for each block that is marked
// for the platform and has not run, so a platform has one test, which may have subtests.
// The check is left out if t has failed already, or if -run selects only some of its subtests.
func OpenManual(t testing.TB, checkout fs.FS, name Name) *Manual {
	t.Helper()
	m := &Manual{checkout: checkout}
	pages, err := Pages(checkout)
	check(t, err)
	for _, page := range pages {
		blocks, err := CodeBlocks(checkout, page)
		check(t, err)
		m.pending = append(m.pending, slices.DeleteFunc(blocks, func(b Block) bool { return !b.markedFor(name) })...)
	}
	t.Cleanup(func() {
		if t.Failed() || strings.Contains(flag.Lookup("test.run").Value.String(), "/") {
			return
		}
		for _, b := range m.pending {
			t.Errorf("%s: the block is marked %q, but %s did not run it", b.Where, b.Fence, t.Name())
		}
	})
	return m
}

// Block returns the one shell block of a page that contains the given text. It may be an ordinary block
// if no block of a platform has that text, but not one that is marked norun. The caller may replace placeholders in its Text.
func (m *Manual) Block(t testing.TB, page, containing string) Block {
	t.Helper()
	blocks, err := CodeBlocks(m.checkout, page)
	check(t, err)
	blocks = slices.DeleteFunc(blocks, func(b Block) bool {
		runnable := b.Fence == "sh" || b.NeedsPlatform()
		return !runnable || !strings.Contains(b.Text, containing)
	})
	if slices.ContainsFunc(blocks, Block.NeedsPlatform) {
		blocks = slices.DeleteFunc(blocks, func(b Block) bool { return !b.NeedsPlatform() })
	}
	if len(blocks) != 1 {
		t.Fatalf("%s has %d runnable blocks that contain %q, want one", page, len(blocks), containing)
	}
	return blocks[0]
}

// Run runs a block in a shell, and returns its standard output. Every command must succeed.
func (m *Manual) Run(t testing.TB, shell Shell, b Block) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	cmd := shell("set -e -o pipefail\n" + b.Text)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	t.Logf("%s\n%s--\n%s%s", b.Where, b.Text, &stdout, &stderr)
	if err != nil {
		t.Fatalf("%s: %v", b.Where, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pending = slices.DeleteFunc(m.pending, func(p Block) bool { return p.Where == b.Where })
	return stdout.String()
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

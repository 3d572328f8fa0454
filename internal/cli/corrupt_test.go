//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// ruinWAL zeroes the first two syncs of a stopped node's WAL with their parity, and returns the file's
// path within the node's directory.
func ruinWAL(t *testing.T, dir string) string {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(dir, "log", "*.segment"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("no WAL segment: %v", err)
	}
	content, err := os.ReadFile(segments[0])
	if err != nil {
		t.Fatal(err)
	}
	clear(content[:min(40<<10, len(content))])
	if err := os.WriteFile(segments[0], content, 0o600); err != nil {
		t.Fatal(err)
	}
	return filepath.Join("log", filepath.Base(segments[0]))
}

// With the WALs of two of four nodes corrupt, neither can rejoin. Their logs and status
// name the files and the command that helps, and that command keeps the data.
func TestTwoCorruptWALs(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	c.ok("", "put", "k", "v", "--timeout", "1m")
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	next := filepath.Join(t.TempDir(), "next")
	recovery := []string{"recover", "quorum", "--spare-keys", "--dir", next, "--yes"}
	var nodes [4]*testcluster.Process
	files := map[int]string{}
	for id := range nodes {
		dir := filepath.Join(c.dir, nodeFolder(id))
		if id >= 2 {
			files[id] = ruinWAL(t, dir)
		}
		nodes[id], recovery = c.background(dir), append(recovery, "--from", dir)
	}
	const advice = "2 of 4 replicas are available and 3 are needed"
	var status answer
	for end := time.Now().Add(2 * time.Minute); strings.Count(status.out, "WAL is corrupt") != 2 || !strings.Contains(status.out, advice); {
		if status = c.run("", "status", "--timeout", "1s"); status.code != exitBad || time.Now().After(end) {
			t.Fatalf("status: %+v", status)
		}
	}
	for id, n := range nodes {
		_ = n.Stop(syscall.SIGTERM) // a node that could not rejoin exits with 1
		for _, text := range []string{status.out, n.Log()} {
			if file, corrupt := files[id]; corrupt && (!strings.Contains(text, file) || !strings.Contains(text, "`tagma recover`")) {
				t.Errorf("node %d: %s or the next step is missing from:\n%s", id, file, text)
			}
		}
	}
	c.ok("", recovery...)
	c.dir = next
	c.start()
	if got := c.ok("", "get", "k", "--timeout", "1m"); got != "k\nv\n" {
		t.Errorf("after recovery: %q", got)
	}
}

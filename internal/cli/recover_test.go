//go:build unix

package cli

import (
	"crypto/ed25519"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// TestRecoverQuorum: kill -9 of all four under load, two are lost for good.
// Everything acknowledged is in the cluster that goes on from the other two.
func TestRecoverQuorum(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	c.ok(lines(300), "load", "-")
	dumped := c.ok("", "dump")
	c.ok("", "put", "last", "word")
	for id := range 4 {
		c.kill(id)
	}
	c.stop()
	old := c.dir
	folder := func(id int) string { return filepath.Join(old, nodeFolder(id)) }
	if a := c.run("", "recover", "quorum", "--from", folder(0), "--from", folder(1), "--from", folder(3)); a.code != exitFailed || !strings.Contains(a.errors, "start them") {
		t.Errorf("with a quorum: %+v", a)
	}
	for _, id := range []int{0, 2} {
		if err := os.RemoveAll(folder(id)); err != nil {
			t.Fatal(err)
		}
	}
	if a := c.run("", "recover", "quorum", "--from", folder(1)); a.code != exitDone || !strings.Contains(a.errors, "LOST") || !strings.Contains(a.out, "dry run") {
		t.Errorf("of one node: %+v", a)
	}
	next := filepath.Join(t.TempDir(), "next")
	a := c.run("", "recover", "quorum", "--from", folder(1), "--from", folder(3), "--spare-keys", "--dir", next, "--yes")
	if a.code != exitDone || a.errors != "" || !strings.Contains(a.out, "every acknowledged write is in it") {
		t.Fatalf("recover: %+v", a)
	}
	c.dir = next
	c.start()
	if got := c.ok("", "get", "last"); got != "last\nword\n" {
		t.Errorf("get: %q", got)
	}
	c.ok("", "del", "last")
	if again := c.ok("", "dump"); again != dumped {
		t.Errorf("%d bytes before, %d after", len(dumped), len(again))
	}
	c.becomes("ok ok ok ok", exitDone)
	c.dir = old
	if again := c.ok("", "dump"); again != dumped {
		t.Errorf("a client of the lost cluster reads %d bytes, not %d", len(again), len(dumped))
	}
	c.dir = t.TempDir()
	_, key, err := ed25519.GenerateKey(nil)
	if err := errors.Join(err, client.WriteKey(filepath.Join(c.dir, client.KeyFile), key), os.Link(filepath.Join(folder(1), client.GenesisFile), filepath.Join(c.dir, client.GenesisFile))); err != nil {
		t.Fatal(err)
	}
	if a := c.run("", "get", "last"); a.code != exitFailed || !strings.Contains(a.errors, "ask its operator for the new client directory") {
		t.Errorf("a client of the lost cluster whose key was not kept: %+v", a)
	}
	c.dir = next
}

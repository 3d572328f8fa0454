//go:build unix

package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestReplaceKeepsTheQuorum(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	refused := func(why string, flags ...string) {
		t.Helper()
		a := c.run("", append([]string{"node", "replace", "1"}, flags...)...)
		left, err := filepath.Glob(filepath.Join(c.dir, "node-1-*"))
		if a.code != exitFailed || !strings.Contains(a.errors, why) || err != nil || len(left) > 0 {
			t.Fatalf("want a refusal with %q: %+v, left behind %v, %v", why, a, left, err)
		}
		c.ok("", "put", "still", "available", "--timeout", "60s")
	}
	c.becomes("ok ok ok ok", exitDone)
	refused("not an operator key", "--operator", filepath.Join(c.dir, "client"))
	c.kill(3)
	c.becomes("ok ok ok down", exitBad)
	refused("node 3 is down")
	c.ok("", "node", "replace", "3")
	refused("node 3 is down") // its successor has not started
	c.ok("", "node", "replace", "1", "--force")
}

// The link dangles at the first rotation, and points to a new program at the next.
func TestRenewRunsTheInstalledBinary(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	c.kill(2)
	c.becomes("ok ok down ok", exitBad)
	dir := t.TempDir()
	link, next := filepath.Join(dir, "tagma"), filepath.Join(dir, "next")
	if err := errors.Join(os.Symlink(testcluster.Tagma(t), link), os.WriteFile(next, []byte("#!/bin/sh\necho next \"$@\"\n"), 0o755)); err != nil {
		t.Fatal(err)
	}
	args := []string{"start", filepath.Join(c.dir, nodeFolder(2)), "--renew", "2s"}
	n := testcluster.NewCLI(t, link).Start(args...)
	n.Stderr.Next() // the program has started
	c.must(os.Remove(link))
	n.Stderr.Find("cannot run the installed binary")
	c.must(os.Symlink(next, link))
	testcluster.Until(t, "the new program has run", n.Exited)
	if err, out := n.Wait(), n.Stdout.String(); err != nil || out != fmt.Sprintln("next", strings.Join(args, " ")) {
		t.Errorf("the new program printed %q: %v", out, err)
	}
}

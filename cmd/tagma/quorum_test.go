//go:build unix

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestReplaceKeepsTheQuorum(t *testing.T) {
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
	t.Parallel()
	c := startDemo(t)
	c.kill(2)
	c.becomes("ok ok down ok", exitBad)
	binary, err := built()
	dir := t.TempDir()
	link, next := filepath.Join(dir, "tagma"), filepath.Join(dir, "next")
	if err := errors.Join(err, os.Symlink(binary, link), os.WriteFile(next, []byte("#!/bin/sh\necho next \"$@\"\n"), 0o755)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, link, "start", filepath.Join(c.dir, nodeFolder(2)), "--renew", "2s")
	var out strings.Builder
	cmd.Stdout = &out
	log, err := cmd.StderrPipe()
	if err := errors.Join(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	remove, install := sync.OnceValue(func() error { return os.Remove(link) }), sync.OnceValue(func() error { return os.Symlink(next, link) })
	for lines := bufio.NewScanner(log); lines.Scan(); {
		if strings.Contains(lines.Text(), "cannot run the installed binary") {
			err = errors.Join(err, install())
		}
		err = errors.Join(err, remove())
	}
	if err := errors.Join(err, cmd.Wait()); err != nil || out.String() != fmt.Sprintln("next", strings.Join(cmd.Args[1:], " ")) {
		t.Errorf("the new program printed %q: %v", out.String(), err)
	}
}

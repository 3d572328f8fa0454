package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// background runs a node as its own process until the test ends.
func (c *cluster) background(folder string, flags ...string) *testcluster.Process {
	c.t.Helper()
	return testcluster.NewCLI(c.t, testcluster.Tagma(c.t)).Start(append([]string{"start", folder}, flags...)...)
}

// becomes asks for the status until it is as wanted: a computer may be busy.
func (c *cluster) becomes(want string, wantCode int) {
	c.t.Helper()
	c.becomesWhile(func() {}, want, wantCode)
}

// becomesWhile is becomes with some work after each status that differs.
func (c *cluster) becomesWhile(work func(), want string, wantCode int) {
	c.t.Helper()
	testcluster.Await(c.t, func() error {
		got, code := c.verdicts()
		if strings.Join(got, " ") == want && code == wantCode {
			return nil
		}
		work()
		return fmt.Errorf("status: %v, exit %d; want %s, exit %d", got, code, want, wantCode)
	})
}

// TestNodesComeBack: a node whose log is gone comes back by itself; one that is
// lost altogether is replaced with one command. Nothing is lost [I5] [I11].
func TestNodesComeBack(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	c.ok(lines(100), "load", "-")
	folder := filepath.Join(c.dir, nodeFolder(3))
	for _, lost := range [][]string{{"log", "rows"}, {"log", "epochs"}} { // then who the members are too, with another key than they began with
		c.kill(3)
		for _, part := range lost {
			if err := os.RemoveAll(filepath.Join(folder, part)); err != nil {
				t.Fatal(err)
			}
		}
		c.background(folder)
		c.becomes("ok ok ok ok", exitDone)
	}
	c.kill(1)
	if err := os.RemoveAll(filepath.Join(c.dir, nodeFolder(1))); err != nil {
		t.Fatal(err)
	}
	fresh := filepath.Join(c.dir, "node-1-3")
	if told := c.ok("", "node", "replace", "1"); !strings.Contains(told, "tagma start "+fresh) {
		t.Errorf("node replace: %s", told)
	}
	if info, err := os.Stat(filepath.Join(fresh, "epochs")); err != nil || info.Size() == 0 {
		t.Errorf("the newcomer is not told of the epoch before: %v", err) // it would find nobody once all have new keys
	}
	if told := c.ok("", "config", "check", fresh); !strings.Contains(told, "new or replaced") {
		t.Errorf("config check before the first start: %s", told)
	}
	byHand := c.background(fresh)
	c.becomes("ok ok ok ok", exitDone)
	if a := c.run("", "config", "check", fresh); a.code != exitDone {
		t.Errorf("config check: %+v", a)
	}
	if list := c.ok("", "member", "list"); !strings.HasPrefix(list, "epoch 3\n") {
		t.Errorf("node ls: %s", list)
	}
	c.kill(0) // a quorum needs both newcomers
	if got := c.ok("", "dump", "--timeout", "60s"); got != c.ok("", "dump", "--timeout", "60s") || len(got) != len(lines(100)) {
		t.Errorf("dump has %d bytes", len(got))
	}
	c.stop()
	again, pid := c.run("", "demo", "--dir", c.dir, "--fresh"), strconv.Itoa(byHand.Pid())
	for _, told := range []string{c.demo.Log(), again.errors} {
		if _, kill, _ := strings.Cut(told, "`kill "); again.code != exitFailed || !strings.Contains(kill, pid) {
			t.Errorf("of a node that was started by hand, process %s: exit %d, %s", pid, again.code, told)
		}
	}
}

// TestNodeRenewsItself: a node puts a new key in the place of its own, goes on as
// a new process, and can do so again.
func TestNodeRenewsItself(t *testing.T) {
	testenv.LongTier(t)
	t.Parallel()
	c := startDemo(t)
	c.ok(lines(100), "load", "-")
	c.kill(2)
	n := c.background(filepath.Join(c.dir, nodeFolder(2)), "--renew", "6s")
	testcluster.Until(t, "the key is renewed twice", func() bool { return !strings.Contains("epoch 0 epoch 1", c.ok("", "node", "ls")[:7]) })
	n.Kill() // perhaps while it comes back
	c.background(filepath.Join(c.dir, nodeFolder(2)))
	c.becomes("ok ok ok ok", exitDone)
}

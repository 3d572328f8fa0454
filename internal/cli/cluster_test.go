//go:build unix

package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/tool/demo"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// cluster is a running demo.
type cluster struct {
	t    *testing.T
	dir  string
	demo *testcluster.Demo
}

// startDemo runs `tagma demo` with the given flags until the test ends. It
// returns once the demo has said "ready".
func startDemo(t *testing.T, flags ...string) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: filepath.Join(t.TempDir(), "demo")}
	c.start(flags...)
	folders, _ := filepath.Glob(filepath.Join(c.dir, "node-*"))
	for _, folder := range folders {
		removed := slices.Contains(flags, "--spare") && slices.Contains(flags, strings.TrimPrefix(filepath.Base(folder), "node-")+"=lie") // it may be by now
		if demo.NodePID(folder) == 0 && !removed {
			t.Fatalf("the demo is ready, but %s is not running", folder)
		}
	}
	return c
}

// start runs the demo in c's folder.
func (c *cluster) start(flags ...string) {
	c.t.Helper()
	c.demo = testcluster.NewCLI(c.t, testcluster.Tagma(c.t)).Demo(c.dir, flags...)
}

// stop ends the demo as Ctrl-C does, and reports how it ended.
func (c *cluster) stop() error { return c.demo.Stop(syscall.SIGTERM) }

// cli runs commands against the cluster.
func (c *cluster) cli() testcluster.CLI {
	return testcluster.NewCLI(c.t, testcluster.Tagma(c.t), "TAGMA_DIR="+c.dir)
}

// answer is what one command printed, and how it ended.
type answer struct {
	code        int
	out, errors string
}

// run runs one command against the cluster.
func (c *cluster) run(stdin string, args ...string) answer {
	c.t.Helper()
	return c.runWith(nil, stdin, args...)
}

// runWith is run with more environment variables.
func (c *cluster) runWith(env []string, stdin string, args ...string) answer {
	c.t.Helper()
	r := c.cli().Env(env...).Stdin(stdin).Run(args...)
	return answer{r.Code, r.Stdout, r.Stderr}
}

// longTimeout replaces the default timeout, which may be too short on a busy machine.
var longTimeout = []string{"TAGMA_TIMEOUT=1m"}

// ok runs a command that must succeed and returns what it printed.
func (c *cluster) ok(stdin string, args ...string) string {
	c.t.Helper()
	return c.cli().Env(longTimeout...).Stdin(stdin).Output(args...)
}

// kill ends a node as kill -9 does and waits until it is gone.
func (c *cluster) kill(id int) {
	c.t.Helper()
	if err := testcluster.KillNode(filepath.Join(c.dir, nodeFolder(id))); err != nil {
		c.t.Fatal(err)
	}
}

// verdicts are those of status by replica, and its exit code.
func (c *cluster) verdicts() (verdicts []string, code int) {
	c.t.Helper()
	a := c.run("", "status", "-w", "json")
	var s statusReport
	if err := json.Unmarshal([]byte(a.out), &s); err != nil {
		c.t.Fatalf("status: exit %d, %v\n%s%s", a.code, err, a.out, a.errors)
	}
	for _, r := range s.Groups[0].Replicas {
		verdicts = append(verdicts, r.Verdict)
	}
	return verdicts, a.code
}

// TestDemo is the first five minutes of a user.
func TestDemo(t *testing.T) {
	t.Parallel()
	c := startDemo(t)
	if got := c.ok("", "put", "greeting", "hello"); got != "OK\n" {
		t.Errorf("put: %q", got)
	}
	if got := c.ok("", "get", "greeting"); got != "greeting\nhello\n" {
		t.Errorf("get: %q", got)
	}
	c.becomes("ok ok ok ok", exitDone)
	if got := c.ok("mod(\"greeting\") > \"0\"\n\nput greeting again\nget greeting\n\n", "txn"); got != "SUCCESS\n\nOK\n\ngreeting\nagain\n" {
		t.Errorf("txn: %q", got)
	}
	c.ok(strings.Repeat("v", 1<<20), "put", "large")
	if a := c.runWith(longTimeout, "\nget large\nget large\nget large\n", "txn", "-w", "json"); a.code != exitDone || a.errors != "" || len(a.out) < 3<<20 {
		t.Errorf("an answer larger than one reply: code %d, %d bytes, %s", a.code, len(a.out), a.errors)
	}
	text := lines(500)
	c.ok(text, "load", "-", "--keyspace", "other")
	dumped := c.ok("", "dump", "--keyspace", "other")
	c.ok(dumped, "load", "-", "--keyspace", "third")
	if again := c.ok("", "dump", "--keyspace", "third"); again != dumped || len(dumped) != len(text) {
		t.Errorf("dump, load, dump: %d, %d and %d bytes", len(text), len(dumped), len(again))
	}
	c.checkSeveralKeyspaces()
	c.kill(0)
	if got := c.ok("", "del", "greeting", "--timeout", "30s"); got != "1\n" {
		t.Errorf("del: %q", got)
	}
	c.becomes("down ok ok ok", exitBad)
	if err := c.stop(); err != nil {
		t.Errorf("the demo ended with %v", err)
	}
	if told := c.demo.Log(); !strings.Contains(told, "node 0 exited: signal: killed") || !strings.Contains(told, "stopped 3 nodes") {
		t.Errorf("the demo told: %s", told)
	}
	if log, err := os.ReadFile(filepath.Join(c.dir, nodeFolder(1), demo.LogName)); err != nil || !strings.Contains(string(log), "msg=running node=1") ||
		!strings.HasSuffix(string(log), "msg=\"stopped cleanly\" node=1\n") {
		t.Errorf("the log of node 1, %v: %s", err, log)
	}
	c.start()
	if got := c.ok("", "get", "--prefix", "", "--count-only", "--keyspace", "other"); got != "500\n" {
		t.Errorf("after a restart: %q", got)
	}
	if a := c.run("", "demo", "--dir", c.dir); a.code != exitFailed || !strings.Contains(a.errors, "are running") {
		t.Errorf("a second demo: %+v", a)
	}
}

// TestDemoNamesTheLiar: answers are right, and status says who lies.
func TestDemoNamesTheLiar(t *testing.T) {
	t.Parallel()
	c := startDemo(t, "--byzantine", "2=lie")
	c.ok(lines(200), "load", "-")
	if got := c.ok("", "dump"); len(got) != len(lines(200)) {
		t.Errorf("dump has %d bytes", len(got))
	}
	c.becomes("ok ok lying ok", exitBad)
}

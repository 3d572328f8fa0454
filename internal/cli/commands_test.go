//go:build unix

package cli

import (
	"encoding/json"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/load"
)

// TestCommands compares what commands print with what etcdctl does.
func TestCommands(t *testing.T) {
	t.Parallel()
	c := startDemo(t)
	lease := regexp.MustCompile(`[0-9a-f]{13,16}`)
	last := ""
	for _, step := range []struct{ line, stdin, want string }{
		{line: "lease grant 6000", want: "lease ID granted with TTL(6000s)\n"},
		{line: "put --lease ID a/session alive", want: "OK\n"},
		{line: "lease timetolive --keys ID", want: "lease ID granted with TTL(6000s), remaining(5_s), attached keys([a/session])\n"},
		{line: "lease keep-alive --once ID", want: "lease ID keepalived with TTL(6000)\n"},
		{line: "put --ignore-value --ignore-lease --prev-kv a/session", want: "OK\na/session\nalive\n"},
		{line: "lease list", want: "found 1 leases\nID\n"},
		{line: "lease revoke ID", want: "lease ID revoked\n"},
		{line: "lease timetolive ID", want: "lease ID already expired\n"},
		{line: "lease keep-alive ID", want: "lease ID expired or revoked.\n"},
		{line: "get a/session"},
		{line: "lease revoke ID", want: "exit 1: tagma lease revoke: kv: there is no such lease; see `tagma lease list`\n"},
		{line: "user get ann", want: "exit 1: tagma user get: kv: there is no such user; see `tagma user list`\n"},
		{line: "put a/b 1", want: "OK\n"},
		{line: "role add clerk", want: "Role clerk created\n"},
		{line: "role grant-permission clerk read a/ --prefix", want: "Role clerk updated\n"},
		{line: "role grant-permission clerk readwrite b", want: "Role clerk updated\n"},
		{line: "role get clerk", want: "Role clerk\nKV Read:\n\t[a/, a0) (prefix a/)\n\tb\nKV Write:\n\tb\n"},
		{line: "user add root", stdin: "secret\n", want: "User root created\n"},
		{line: "user add ann", stdin: "ann's\n", want: "User ann created\n"},
		{line: "user grant-role root root", want: "Role root is granted to user root\n"},
		{line: "user grant-role ann clerk", want: "Role clerk is granted to user ann\n"},
		{line: "auth enable", want: "Authentication Enabled\n"},
		{line: "get a/b", want: "exit 1: tagma get: kv: no user is named, and one is needed here; name a user with --user\n"},
		{line: "get a/b --user ann", want: "exit 1: tagma get: kv: this client is not logged in as the user; run `tagma user login NAME`\n"},
		{line: "user login ann", stdin: "wrong", want: "exit 1: tagma user login: kv: wrong user or password\n"},
		{line: "user login ann", stdin: "ann's", want: "Logged in; use --user ann\n"},
		{line: "user login root", stdin: "secret", want: "Logged in; use --user root\n"},
		{line: "get a/b --user ann", want: "a/b\n1\n"},
		{line: "put a/b 2 --user ann", want: "exit 1: tagma put: kv: the user may not do this; ask a user with the root role to grant the permission; see `tagma user get NAME`\n"},
		{line: "user get ann --user ann", want: "User: ann\nRoles: clerk\n"},
		{line: "user get ann --user ann --detail", want: "User: ann\n\nRole clerk\nKV Read:\n\t[a/, a0) (prefix a/)\n\tb\nKV Write:\n\tb\n"},
		{line: "role revoke-permission clerk a/ --prefix --user root", want: "Permission of range [a/, a0) is revoked from role clerk\n"},
		{line: "user list --user root", want: "ann\nroot\n"},
		{line: "user logout root", want: "Logged out\n"},
		{line: "auth disable --user root", want: "exit 1: tagma auth disable: kv: this client is not logged in as the user; run `tagma user login NAME`\n"},
		{line: "user login root", stdin: "secret", want: "Logged in; use --user root\n"},
		{line: "auth disable --user root", want: "Authentication Disabled\n"},
		{line: "put a/c x", want: "OK\n"},
		{line: "get --prefix a/ --min-create-rev 6 --keys-only", want: "a/c\n\n"},
		{line: "get --prefix a/ --max-mod-rev 5 --print-value-only", want: "1\n"},
		{line: "get a/c --hex", want: "\\x61\\x2f\\x63\n\\x78\n"},
		{line: "compaction 2 --physical", want: "compacted revision 2\n"},
		{line: "lock nightly -- sh -c echo~$ETCD_LOCK_KEY", want: "nightly/ID\n"},
	} {
		args := strings.Fields(strings.ReplaceAll(step.line, "ID", last))
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "~", " ")
		}
		a := c.runWith(longTimeout, step.stdin, args...)
		got := a.out
		if a.code != exitDone {
			got += "exit 1: " + a.errors
		}
		if id := lease.FindString(got); id != "" {
			last = id
		}
		got = regexp.MustCompile(`\(5\d{3}s\)`).ReplaceAllString(got, "(5_s)") // a busy machine takes a second or more
		if got = lease.ReplaceAllString(got, "ID"); got != step.want {
			t.Errorf("tagma %s\n%swant\n%s", step.line, got, step.want)
		}
	}
	checkPerf(t, c)
}

func checkPerf(t *testing.T, c *cluster) {
	perf := c.runWith(longTimeout, "", "check", "perf", "--seconds", "1", "-w", "json") // a busy machine may fail it
	var r load.PerfReport
	if err := json.Unmarshal([]byte(perf.out), &r); err != nil || len(r.Checks) != 4 || r.Bench.Ops != 150 || r.Pass != (perf.code == exitDone) {
		t.Errorf("check perf: %v, exit %d: %s%s", err, perf.code, perf.out, perf.errors)
	}
	if len(r.Nodes) == 0 || r.Nodes[0].ReceiveRate == 0 || r.Nodes[0].SendRate == 0 || runtime.GOOS == "linux" && (r.Nodes[0].Cores == 0 || r.Nodes[0].PeakMemoryBytes < 1<<20) {
		t.Errorf("check perf says that the nodes have used %+v", r.Nodes)
	}
	if left := c.ok("", "get", "--prefix", load.PerfKeys); left != "" {
		t.Errorf("check perf leaves %s", left)
	}
}

// TestWaiting runs commands that end with Ctrl-C: a watch, and two that want one lock.
func TestWaiting(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startDemo(t)
	watch := c.cli().Start("watch", "--prefix", "a", "--rev", "2")
	c.ok("", "put", "a", "1")
	c.ok("", "put", "b", "2")
	c.ok("", "del", "a")
	for _, want := range []string{"PUT", "a", "1", "DELETE", "a", ""} {
		if got := watch.Stdout.Next(); got != want {
			t.Fatalf("the watch prints %q, not %q", got, want)
		}
	}
	each := c.cli().Start("watch", "a", "--rev", "2", "--", "sh", "-c", "echo $ETCD_WATCH_REVISION $ETCD_WATCH_EVENT_TYPE $ETCD_WATCH_KEY $ETCD_WATCH_VALUE").Stdout
	for _, want := range []string{"PUT", "a", "1", `2 "PUT" "a" "1"`, "DELETE", "a", "", `4 "DELETE" "a" ""`} {
		if got := each.Next(); got != want {
			t.Fatalf("the watch with a command prints %q, not %q", got, want)
		}
	}
	lease, kept := c.keepAlive(9)
	c.ok("", "lease", "revoke", lease)
	for kept.Next() != "lease "+lease+" expired or revoked." {
	}
	first := c.cli().Start("lock", "nightly")
	key := first.Stdout.Next()
	later := c.cli().Start("elect", "nightly", "me").Stdout
	heard := c.cli().Start("elect", "--listen", "nightly").Stdout
	if got := heard.Next(); got != key {
		t.Errorf("%q is elected, not %q", got, key)
	}
	for _, p := range []*testcluster.Process{watch, first} {
		if err := p.Stop(syscall.SIGINT); err != nil {
			t.Errorf("%v ends with %v", p.Cmd.Args, err)
		}
	}
	if next := later.Next(); next == key || !strings.HasPrefix(next, "nightly/") || later.Next() != "me" {
		t.Errorf("%q was elected after %q", next, key)
	}
}

// keepAlive grants a lease, starts `lease keep-alive` and requires three renewals. A loaded machine
// may need longer than the TTL to start the command, which then gets a longer lease.
func (c *cluster) keepAlive(seconds int) (lease string, printed *testcluster.Stream) {
	ttl, expiry := strconv.Itoa(seconds), time.Now().Add(time.Duration(seconds)*time.Second)
	lease = strings.Fields(c.ok("", "lease", "grant", ttl))[1]
	printed = c.cli().Env(longTimeout...).Start("lease", "keep-alive", lease).Stdout
	for i := range 3 {
		got := printed.Next()
		if i == 0 && time.Now().After(expiry) {
			return c.keepAlive(4 * seconds)
		}
		if got != "lease "+lease+" keepalived with TTL("+ttl+")" {
			c.t.Fatalf("keep-alive prints %q", got)
		}
	}
	return lease, printed
}

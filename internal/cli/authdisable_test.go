//go:build unix

package cli

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

func TestAuthDisableEndsLogins(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := startTableCluster(t)
	c.ok("", "table", "create", "t", "--shards", "2")
	for _, store := range []string{" --keyspace locked", " --table t"} {
		run := func(lines ...string) {
			t.Helper()
			for _, line := range lines {
				c.ok("secret\n", strings.Fields(line+store)...)
			}
		}
		prints := func(line, want string) {
			t.Helper()
			if a := c.runWith(longTimeout, "", strings.Fields(line+store)...); a.code != exitDone || !strings.Contains(a.out+a.errors, want) {
				t.Errorf("tagma %s: %+v, want %q", line+store, a, want)
			}
		}
		run("user add root", "user grant-role root root", "user add ann", "user grant-role ann root", "auth enable", "user login root", "user login ann")
		prints("auth disable --user root -w json", `"logged_out":["ann","root"]`)
		run("auth enable")
		c.expect("", "put k v --user root"+store, exitFailed, "not logged in")
	}
}

func TestAuthDisableSaysThatLoginsRemainBeforeProtocol8(t *testing.T) {
	t.Parallel()
	g := testcluster.Genesis(1)
	g.Protocol = protocol.Logouts.Since() - 1
	dir := testcluster.Start(t, g, node.Options{}).Dir
	expect := func(line string, wantCode int, want string) {
		t.Helper()
		code, out, stderr := tagma(t, "secret\n", append(strings.Fields(line), "--timeout", "1m", "--dir", dir)...)
		if code != wantCode || !strings.Contains(out+stderr, want) {
			t.Fatalf("tagma %s: exit code %d, want %d and %q: %s%s", line, code, wantCode, want, out, stderr)
		}
	}
	for _, line := range []string{"user add root", "user grant-role root root", "auth enable", "user login root"} {
		expect(line, exitDone, "")
	}
	expect("auth disable --user root", exitDone, "only protocol version 8 can end them")
	expect("put k v", exitDone, "")
}

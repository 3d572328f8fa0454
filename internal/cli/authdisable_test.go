//go:build unix

package cli

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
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

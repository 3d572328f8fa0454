package compat

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

func checkProtocol5(c *operated) {
	checkSingleUseLogins(c.t, c)
	checkAllowance(c.t, c)
	checkSingleNode(c)
}

// checkSingleUseLogins follows the inventory's new login, which must have the salt of the stored period.
// An operator turned legacy logins off in a delegated request, whose delegation has long expired.
func checkSingleUseLogins(t *testing.T, c *operated) {
	s, err := c.conn.Directory(t.Context())
	check(t, err)
	if !s.Policy.Logins.SingleUseOnly {
		t.Errorf("the fixture has the policy %+v", s.Policy.PolicyExtension)
	}
	vault, read := connect(t, c.Dir, "vault"), kv.Range{Interval: everything}
	salt := func(file string) [16]byte { return [16]byte(must(os.ReadFile(filepath.Join(c.Dir, file)))) }
	refused(t, vault, read, kv.CodeNoUser)
	equal(t, pairs(t, vault.AsLogin(kv.Root, salt("salt")), read), "pin=1234")
	refused(t, vault.AsLogin(kv.Root, salt("ended-salt")), read, kv.CodeNotLoggedIn)
	if again := must(vault.Login(t.Context(), kv.Root, "root-password")); again != salt("salt") {
		t.Errorf("a new login has the salt %x, and the stored one %x", again, salt("salt"))
	}
}

// checkAllowance requires that the abandoned part has no effect, and that its client key, whose
// allowance is stored, can run another transaction on the same keys.
func checkAllowance(t *testing.T, c *operated) {
	equal(t, allPairs(t, c.Dir, "left"), "key=waited")
	equal(t, allPairs(t, c.Dir, "right"))
	testcluster.NewCLI(t, c.tagma).Stdin("\nput key both --keyspace left\nput key both --keyspace right\n\n").Output("txn", "--dir", c.Dir, "--timeout", "1m")
	c.awaitLocks()
	equal(t, allPairs(t, c.Dir, "left"), "key=both")
	equal(t, allPairs(t, c.Dir, "right"), "key=both")
}

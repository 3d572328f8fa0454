//go:build unix

package recoverytest

import (
	"os"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestDryRunChangesNothingAndOverwritesNoFile(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.tagma("put balance old")
	c.tagma("backup monday")
	c.tagma("put balance new")
	const restore = "restore monday --keyspace default --yes "
	c.exits(2, "--save needs", restore+"--save later.jsonl")
	c.exits(0, `overwrite "balance"`, restore+"--dry-run --save later.jsonl")
	c.exits(2, "later.jsonl exists", restore+"--dry-run --save later.jsonl")
	c.exits(0, "new", "get balance")
	info, err := os.Stat(c.path("later.jsonl"))
	c.check(err)
	if info.Mode().Perm() != 0o600 || info.Size() == 0 {
		t.Errorf("the saved file has %d bytes and mode %v", info.Size(), info.Mode())
	}
	if text := c.exits(2, "passwords are not accepted", restore+"--dry-run --user root:secret"); strings.Contains(text, "secret") {
		t.Errorf("the password is printed: %s", text)
	}
}

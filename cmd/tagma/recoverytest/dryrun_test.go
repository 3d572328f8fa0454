//go:build unix

package recoverytest

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestSavedWritesKeepTheirExpiry(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 4, func(*client.Genesis) {})
	c.tagma("put balance old")
	c.tagma("backup monday")
	grant := func() string { return strings.Fields(c.cli.Output("lease", "grant", "3600"))[1] }
	before := time.Now()
	held, released := grant(), grant()
	c.tagma("put balance new")
	c.tagma("put held 1 --lease " + held)
	c.tagma("put released 1 --lease " + released)
	c.tagma("lease revoke " + released)
	c.tagma("restore monday --keyspace default --dry-run --save later.jsonl")
	c.tagma("restore monday --keyspace default --yes")
	c.exits(0, "left out 1", "load later.jsonl")

	got := map[string]time.Time{}
	for line := range strings.Lines(c.cli.Output("dump", "--expiry")) {
		var pair struct {
			Key     string
			Expires time.Time
		}
		c.check(json.Unmarshal([]byte(line), &pair))
		got[pair.Key] = pair.Expires
	}
	granted := got["held"].Add(-time.Hour) // load rounds up by at most a hundredth of the hour
	if expires, ok := got["balance"]; !ok || !expires.IsZero() || len(got) != 2 || granted.Before(before.Add(-time.Minute)) || time.Until(granted) > time.Minute {
		t.Errorf("with leases of an hour from %v, the keys expire at %v", before, got)
	}
}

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

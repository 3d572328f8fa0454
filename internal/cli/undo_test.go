//go:build unix

package cli

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestDeleteInATableCanBeUndone(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	c.ok("", "table", "create", "t", "--shards", "4")
	c.ok("id,town\nother,Rome\nuser1,Oslo\nuser2,Bern\nuser3,Riga\n", "load", "-", "--table", "t", "--key-field", "id")
	all := c.ok("", "dump", "--table", "t")

	var deleted struct {
		Deleted int
		Cursor  string `json:"cursor_before"`
	}
	if err := json.Unmarshal([]byte(c.ok("", "del", "--prefix", "user", "--table", "t", "-w", "json")), &deleted); err != nil || deleted.Deleted != 3 {
		t.Fatalf("got %+v, %v", deleted, err)
	}
	c.ok(c.ok("", "dump", "--table", "t", "--prefix", "user", "--cursor", deleted.Cursor), "load", "-", "--table", "t")
	if again := c.ok("", "dump", "--table", "t"); again != all || strings.Count(all, "\n") != 4 {
		t.Errorf("the table had %q, and has %q", all, again)
	}

	one := c.runWith(longTimeout, "", "del", "other", "--table", "t")
	hint := regexp.MustCompile(`--cursor \S+`).FindString(one.errors)
	if one.out != "1\n" || hint == "" {
		t.Fatalf("del: %+v", one)
	}
	c.expect("", "get other --table t "+hint, exitDone, `other {"id":"other","town":"Rome"}`)
	c.expect("", "dump "+hint, exitUsage, "needs --table")
	c.ok("", "table", "compact", "t", "--keep", "0")
	c.expect("", "dump --table t --cursor "+deleted.Cursor, exitFailed, "restore them from a backup")
}

func TestDumpWarnsOfKeysThatExpire(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	c.ok("", "put", "permanent", "1")
	if a := c.runWith(longTimeout, "", "dump"); a.errors != "" {
		t.Errorf("without a lease: %+v", a)
	}
	lease := strings.Fields(c.ok("", "lease", "grant", "3600"))[1]
	c.ok("", "put", "a", "1", "--lease", lease)
	c.ok("", "put", "b", "1", "--lease", lease)
	if a := c.runWith(longTimeout, "", "dump"); a.code != exitDone || strings.Count(a.errors, "will not expire") != 1 {
		t.Errorf("with a lease: %+v", a)
	}
}

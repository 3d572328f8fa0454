//go:build unix

package cli

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testenv"
)

func TestPermanentKeyspace(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := startTableCluster(t, "--nodes=1")
	c.ok("", "config", "set", "permanent", "default")
	c.ok("", "table", "create", "t", "--shards", "2")
	c.ok("", "table", "create", "fixed", "--shards", "1", "--fixed")
	backup := filepath.Join(t.TempDir(), "backup")
	for _, value := range []string{"1", "2"} {
		c.ok("", "put", "k", value)
		c.ok("", "put", "k", value, "--table", "t")
		if value == "1" {
			c.ok("", "backup", backup)
		}
	}
	for _, command := range []string{"compaction --current", "table compact t --keep 1", "table delete t --yes", "table upgrade fixed",
		"keyspace delete default --yes", "restore " + backup + " --keyspace default --yes", "restore " + backup + " --table t --yes"} {
		c.expect("", command, exitFailed, "is permanent")
	}
	c.expect("password\n", "table create protected --auth", exitFailed, "is permanent")
	c.expect("", "get protected --keyspace default/tables", exitDone, "")
	c.expect("", "auth enable --table t", exitFailed, "is permanent")
	c.expectHistory("t", "forever, because it is permanent")
	c.expect("", "get k --rev 2", exitDone, "k 1")
	c.ok("", "defrag")

	c.expect("", "config set permanent other", exitFailed, "tagma config set permanent default,other")
	if a := c.run("", "config", "set", "permanent", ""); a.code != exitDone || !strings.Contains(a.out+a.errors, "can then erase the history of default") {
		t.Errorf("lifting it: %+v", a)
	}
	c.ok("", "compaction", "--current")
	c.ok("", "table", "delete", "t", "--yes")
}

func TestCommandsAskForAdminBeforeTheirFirstChange(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := startTableCluster(t, "--nodes=1")
	key, snapshot := filepath.Join(t.TempDir(), "writer"), filepath.Join(t.TempDir(), "snapshot.db")
	c.ok("", "client", "add", "--out", key, "--rights", "write")
	c.ok("", "put", "k", "v")
	c.ok("", "snapshot", "save", snapshot)
	as := func(command string) string { return command + " --dir " + key }
	c.expect("", as("table create t --shards 2"), exitDone, "created table t with 2 shards")
	c.expect("", as("table create fixed --shards 1 --fixed"), exitDone, "created table fixed with 1 shards")
	c.expect("", as("put k v --table t"), exitDone, "OK")
	for _, command := range []string{"table create u --history 1h", "table create u --auth", "table upgrade fixed", "table compact t --keep 1",
		"table compact t --history 1h", "table delete t --yes", "role add r --table t", "compaction --current", "defrag", "defrag --table t",
		"restore " + snapshot + " --keyspace copy", "gateway --listen 127.0.0.1:0 --auto-compaction-retention 1h"} {
		c.expect("password\n", as(command), exitFailed, "lacks the right admin")
	}
	c.expect("", "get u --keyspace default/tables", exitDone, "")
	c.expect("", "get k --table t", exitDone, "k v")
}

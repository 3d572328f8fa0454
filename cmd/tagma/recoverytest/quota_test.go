//go:build unix

package recoverytest

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

func TestQuotaOfATableOutlivesItsCluster(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, twoGroups)
	const set = "config set quota:default/tables/t/* "
	await := func(code int, text, line string) {
		t.Helper()
		testcluster.Await(t, func() error { return c.cli.Run(strings.Fields(line)...).Check(code, text) })
	}
	c.exits(2, "one final *", "config set quota: 1MiB")
	c.tagma("table create t --shards 8")
	for _, key := range strings.Fields("a b c d e f g h") {
		c.tagma("put --table t " + key + " " + strings.Repeat("v", 64<<10))
	}
	c.tagma(set + "500KiB")
	c.tagma("config set quota:* 1GiB")
	await(1, "`tagma config set 'quota:default/tables/t/*' SIZE`", "put --table t k v")
	c.exits(4, "run: tagma config set 'quota:default/tables/t/*' SIZE", "doctor --min-free-percent 100")
	c.exits(0, "vvv", "get --table t a")
	c.tagma("put other v")
	c.exits(0, `"quota:*":"1GiB"`, "config ls -w json")
	var listed struct {
		Quotas []struct {
			Bytes   int64
			Limit   int64 `json:"quota_bytes"`
			Reached bool
		}
	}
	c.check(json.Unmarshal([]byte(c.cli.Output("keyspace", "ls", "-w", "json")), &listed))
	if q := listed.Quotas; len(q) != 2 || q[0].Reached || q[0].Bytes <= q[1].Bytes || !q[1].Reached || q[1].Limit != 500<<10 || q[1].Bytes < 512<<10 {
		t.Errorf("the quotas are listed as %+v", q)
	}

	c.tagma("backup monday")
	c.stop("old/node-*")
	line := "restore monday --spare-keys --dir new --operator old/operator"
	for range 4 {
		line += " --node " + testport.Address(t)
	}
	c.tagma(line)
	c.start("new/node-*")
	await(1, "their quota of 500KiB", "put --table t k v --dir new")
	c.tagma("table delete t --yes --dir new")
	current := c.follow("new")
	testcluster.Until(t, "the release of the quota", func() bool { return !current().Policy.Quotas[1].Reached })
	await(0, "", "put k v --keyspace default/tables/t/x --dir new")
}

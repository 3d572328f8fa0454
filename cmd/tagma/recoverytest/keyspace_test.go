//go:build unix

package recoverytest

import (
	"context"
	"errors"
	mathrand "math/rand/v2"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// interruptRestore stops a restore after its first page.
func (c *cluster) interruptRestore(r node.KeyspaceRestore) { c.Helper(); c.interruptRestoreAt(1, r) }

func (c *cluster) interruptRestoreAt(bytes int64, r node.KeyspaceRestore) {
	c.Helper()
	ctx, cancel := context.WithCancel(c.Context())
	defer cancel()
	r.Backup, r.Replace, r.Progress = c.path(r.Backup), true, func(sent, _ int64) {
		if sent >= bytes {
			cancel()
		}
	}
	if _, err := node.RestoreKeyspace(ctx, client.Options{Dir: c.path("old/operator"), Timeout: patience}, r); !client.Unknown(err) {
		c.Fatalf("an interrupted restore gives %v", err)
	}
}

func TestRestoreOfKeyspacesAndTables(t *testing.T) {
	testenv.FullTier(t)
	c := newCluster(t, 6, func(g *client.Genesis) { twoGroups(g); g.Operators = make([]string, 2) })
	x, values := c.client("old"), map[int][]byte{}
	shop := x.Keyspace(inSecond)
	c.putRandom(shop, mathrand.Perm(1500), values)
	c.write(x, alsoInSecond)
	table, err := x.CreateTable(t.Context(), "orders", client.TableOptions{TableLayout: client.TableLayout{Shards: 3}, RootPassword: "secret"})
	c.check(err)
	for _, key := range strings.Fields("a b c d e f") {
		_, _, err := table.Put(t.Context(), kv.Put{Key: []byte(key), Value: []byte("saved")})
		c.check(err)
	}
	c.tagma("backup series --incremental")

	_, lost, err := shop.Delete(t.Context(), kv.DeleteRange{Interval: kv.Prefix([]byte("key/"))})
	c.check(err)
	neighbour := c.write(x, alsoInSecond)
	watched := make(chan error, 1)
	go func() {
		for r, err := range shop.Watch(t.Context(), kv.Prefix([]byte("key/")), client.WatchOptions{From: lost + 1}) {
			if err != nil || len(r.Events) > 0 {
				watched <- err
				return
			}
		}
	}()
	c.exits(2, "have arrived; choose another name with --as, or add --yes", "restore series --keyspace "+inSecond)
	c.exits(1, "has no keyspace", "restore series --keyspace absent")
	c.interruptRestore(node.KeyspaceRestore{Backup: "series", Keyspace: inSecond})
	c.tagma("keyspace move " + inSecond + " 0 --wait")
	c.exits(0, `"resumed":true`, "restore series -w json --keyspace "+inSecond)
	c.requireValues(shop, values)
	if err := <-watched; !errors.Is(err, kv.CodeCompacted) {
		t.Errorf("a watcher gets %v", err)
	}
	c.requireGap(x, inSecond, lost)
	if revision := c.write(x, alsoInSecond); revision != neighbour+1 {
		t.Errorf("another keyspace went from revision %d to %d", neighbour, revision)
	}
	c.requireCounter(x, alsoInSecond, 3, 3)

	c.interruptRestore(node.KeyspaceRestore{Backup: "series", Keyspace: client.DefaultKeyspace, Table: "orders", As: "copy"})
	c.exits(0, `cancelled the restore of table "copy", which is unchanged`, "restore series --table orders --as copy --cancel")
	c.exits(1, "no running restore; give the names of the interrupted command", "restore series --table orders --as copy --cancel")
	if _, err := x.Table(t.Context(), "copy"); !errors.Is(err, client.ErrNoTable) {
		t.Errorf("a cancelled table opens with %v", err)
	}
	c.tagma("restore series --table orders --as copy")
	c.requireSavedTable(x, "copy")

	c.requireSavedTable(x, "orders")
	c.check(x.As(kv.Root).DeleteTable(t.Context(), "orders"))
	c.restoreWithTwoOperators(x)
	c.exits(0, "copy\norders", "table ls")
	c.exits(0, `copy/" was cancelled`, "events --kind recovery")
	c.exits(0, `orders/" finished`, "events --kind recovery")
	c.recreateAfterTheApproval(x)
}

// restoreWithTwoOperators raises the threshold, and restores the table orders.
func (c *cluster) restoreWithTwoOperators(x *client.Client) {
	c.tagma("operator threshold 2")
	line := "restore series --table orders"
	c.exits(1, "signatures of 2 operators", line+" --yes")
	c.exits(0, "Replace the table", line+" --propose restore.txt")
	c.tagma("proposal sign restore.txt --dir old/operator")
	c.exits(1, "1 of the 2", line+" --proposal restore.txt")
	c.tagma("proposal sign restore.txt --dir old/operator-1")
	c.exits(1, "another restore", line+" --as copy --proposal restore.txt")
	c.tagma(line + " --proposal restore.txt")
	c.requireSavedTable(x, "orders")
	c.exits(1, "only once", line+" --proposal restore.txt")
}

// approveRestore has both operators approve a restore, and does not run it.
func (c *cluster) approveRestore(line, file string) {
	c.tagma(line + " --propose " + file)
	c.tagma("proposal sign " + file + " --dir old/operator")
	c.tagma("proposal sign " + file + " --dir old/operator-1")
	c.tagma("proposal submit " + file)
}

// recreateAfterTheApproval requires that a restore leaves no shards without a table.
func (c *cluster) recreateAfterTheApproval(x *client.Client) {
	const line = "restore series --table orders --as later"
	c.approveRestore(line+" --restore-access", "later.txt")
	_, err := x.CreateTable(c.Context(), "later", client.TableOptions{})
	c.check(err)
	before := c.shardsOf("later")
	c.tagma(line + " --restore-access")
	c.requireSavedTable(x, "later")
	c.awaitGone("old", before)
}

// requireSavedTable requires the table's keys, and that they are still protected.
func (c *cluster) requireSavedTable(x *client.Client, name string) {
	c.Helper()
	if _, err := c.client("old/client-1").Table(c.Context(), name); !errors.Is(err, kv.CodeNotLoggedIn) && !errors.Is(err, kv.CodeNoUser) {
		c.Errorf("table %s opens without a login: %v", name, err)
	}
	table, err := x.LoginTable(c.Context(), name, kv.Root, "secret")
	c.check(err)
	for _, key := range strings.Fields("a b c d e f") {
		if pair, _, err := table.Get(c.Context(), []byte(key)); err != nil || string(pair.Value) != "saved" {
			c.Errorf("table %s has %q for %s: %v", name, pair.Value, key, err)
		}
		_, _, err = table.Put(c.Context(), kv.Put{Key: []byte(key)})
		c.check(err)
	}
}

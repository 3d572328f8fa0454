//go:build unix && scaleout

package recoverytest

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

const splitKeys = 1000

func splitKey(i int) []byte { return fmt.Appendf(nil, "key/%06d", i) }

// requireTable requires every key, in one shard or in several, and writes to the table.
func (c *cluster) requireTable(x *client.Client, name string, split bool) {
	c.Helper()
	table, err := x.Table(c.Context(), name)
	c.check(err)
	_, _, err = table.Get(c.Context(), splitKey(0)) // it finds out if a restore has undone a split
	c.check(err)
	next := 0
	c.check(table.Pages(c.Context(), kv.Range{Interval: kv.Prefix([]byte("key/"))}, func(page kv.RangeReply, _ int64) error {
		for _, pair := range page.KVs {
			if next++; !bytes.Equal(pair.Value, bytes.Repeat(splitKey(next-1), 30)) {
				return fmt.Errorf("%s has another value", pair.Key)
			}
		}
		return nil
	}))
	shards, err := table.Shards(c.Context())
	if c.check(err); next != splitKeys || len(shards) > 1 != split {
		c.Fatalf("table %s has %d keys in %v", name, next, shards)
	}
	_, _, err = table.Put(c.Context(), kv.Put{Key: []byte("later")})
	c.check(err)
}

// TestBackupInTheMiddleOfASplit has the split take a slot for each key, and a backup only a few.
func TestBackupInTheMiddleOfASplit(t *testing.T) {
	c := newCluster(t, 4, func(g *client.Genesis) { g.Settings = map[string]string{"move-page-bytes": "1KiB", "rebalance": "on"} })
	x, current := c.client("old"), c.follow("old")
	splitting := func() bool { _, running := current().Group(0).Splitting(); return running }
	table, err := x.CreateTable(t.Context(), "orders", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	c.check(err)
	var writers sync.WaitGroup
	for i := range splitKeys {
		writers.Go(func() {
			if _, _, err := table.Put(t.Context(), kv.Put{Key: splitKey(i), Value: bytes.Repeat(splitKey(i), 30)}); err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	c.tagma("config set shard-bytes 256KiB")
	testcluster.Until(c, "the split", splitting)
	c.tagma("config set shard-bytes 1GiB") // for one split only
	c.tagma("backup series --incremental")
	testcluster.Until(c, "the end of the split", func() bool { return !splitting() })
	c.requireTable(x, "orders", true)
	c.tagma("backup series --incremental")

	first := c.glob("series/000001-*")[0]
	c.tagma("restore " + first + " --table orders --as during")
	c.requireTable(x, "during", false)
	c.tagma("restore series --table orders --as after")
	c.requireTable(x, "after", true)
	c.exits(0, "nothing was restored", "restore series --table orders --yes")
	_, _, err = table.Put(t.Context(), kv.Put{Key: splitKey(0)})
	c.check(err)
	c.tagma("restore series --table orders --yes")
	c.requireTable(x, "orders", true)
	c.tagma("restore " + first + " --table orders --yes")
	c.requireTable(x, "orders", false)
	testcluster.Until(c, "only the home and one shard", func() bool { return strings.Count(c.exits(0, "", "keyspace ls --all"), "/orders/") == 2 })
	c.tagma("restore series --table orders --yes")
	c.requireTable(x, "orders", true)
	c.check(x.DeleteTable(t.Context(), "orders"))
	c.tagma("restore " + first + " --table orders")
	c.requireTable(x, "orders", false) // through a client that knows of the split

	c.stop("old/node-*")
	c.tagma("restore " + first + " --spare-keys --dir new --operator old/operator")
	c.start("new/node-*")
	x = c.client("new")
	c.requireTable(x, "orders", false)
	c.tagma("config set shard-bytes 256KiB --dir new")
	table, err = x.Table(t.Context(), "orders")
	c.check(err)
	testcluster.Until(c, "a new split", func() bool { shards, _ := table.Shards(t.Context()); return len(shards) > 1 })
	c.requireTable(x, "orders", true)
}

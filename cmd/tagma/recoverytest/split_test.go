//go:build unix && scaleout

package recoverytest

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// TestRecoverQuorumDuringASplit loses two members of group 0 while it splits a shard in small steps.
func TestRecoverQuorumDuringASplit(t *testing.T) {
	const keys = 200
	c := newCluster(t, 4, func(g *client.Genesis) { g.Settings = map[string]string{"move-page-bytes": "512"} })
	value := bytes.Repeat([]byte{'v'}, 500)
	c.tagma("table create orders")
	orders, err := c.client("old").Table(t.Context(), "orders")
	for key := 0; key < keys && err == nil; key++ {
		_, _, err = orders.Put(t.Context(), kv.Put{Key: fmt.Append(nil, key), Value: value})
	}
	c.check(err)
	splitting := func(current func() *directory.Snapshot) func() bool {
		return func() bool { _, is := current().Group(0).Splitting(); return is }
	}
	c.tagma("config set shard-bytes 64KiB")
	testcluster.Until(c, "a split", splitting(c.follow("old")))
	c.stop("old/node-*")
	c.exits(0, "every acknowledged write is in it", "recover quorum --from old/node-1 --from old/node-3 --spare-keys --dir new --yes")
	c.start("new/node-*")
	again := splitting(c.follow("new"))
	testcluster.Until(c, "the split to start again", again)
	testcluster.Until(c, "the end of the split", func() bool { return !again() })
	orders, err = c.client("new").Table(t.Context(), "orders")
	c.check(err)
	for key := range keys {
		if pair, _, err := orders.Get(t.Context(), fmt.Append(nil, key)); err != nil || !bytes.Equal(pair.Value, value) {
			t.Fatalf("key %d has %d bytes: %v", key, len(pair.Value), err)
		}
	}
}

//go:build unix

package recoverytest

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// One shard has prepared its part when the restore begins, and the other gets its own afterwards.
func TestRestoreOfATableLeavesNoHalfTransaction(t *testing.T) {
	testenv.FullTier(t) // it waits for the transaction's deadline
	const restore = "restore monday --table bank --yes"
	underBothRestores(t, func(t *testing.T, c *cluster) {
		restoreBetweenTwoParts(t, c, "secret", "", func() { c.tagma(restore + " --keep-access") })
	})
	for name, commands := range map[string][]string{
		"resumed":   {restore},
		"cancelled": {restore + " --cancel", restore},
	} {
		t.Run("protocol 3, "+name, func(t *testing.T) {
			c := newCluster(t, 1, protocol3)
			restoreBetweenTwoParts(t, c, "", "", func() {
				c.tagma("put since monday --table bank") // or nothing is restored once the lock has expired
				r := node.KeyspaceRestore{Backup: "monday", Keyspace: client.DefaultKeyspace, Table: "bank"}
				if err := c.restoreWith(r, func(sent, total int64) bool { return sent == total }, func(interrupt func()) { interrupt() }); !client.Unknown(err) {
					t.Fatalf("the interrupted restore gives %v", err)
				}
				for _, command := range commands {
					c.tagma(command)
				}
			})
		})
	}
}

// The keyspace stands for the child of a split, in a group that has none of the backup's shards.
func TestRestoreOfATableWaitsForAPartDroppedInAnotherGroup(t *testing.T) {
	testenv.LongTier(t)
	c := newCluster(t, 1, func(g *client.Genesis) {
		protocol3(g)
		at := directory.Position([]byte("child"))
		g.Settings = map[string]string{"rebalance": "off"}
		g.Groups = []files.GenesisGroup{{Nodes: []int{0}, Ranges: directory.Ranges{{Hi: at}, {Lo: at + 1, Hi: directory.Space}}},
			{ID: 1, Nodes: []int{0}, Ranges: directory.Ranges{{Lo: at, Hi: at + 1}}}}
	})
	c.tagma("put k v --keyspace child")
	restoreBetweenTwoParts(t, c, "", "child", func() {
		c.tagma("keyspace delete child --yes")
		c.tagma("put since monday --table bank") // or nothing is restored
		c.tagma("restore monday --table bank --yes")
	})
}

// restoreBetweenTwoParts sends the first part to the keyspace first or, if that is "", to the first shard.
func restoreBetweenTwoParts(t *testing.T, c *cluster, password, first string, restore func()) {
	x := c.client("old")
	table, err := x.CreateTable(t.Context(), "bank", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}, RootPassword: password})
	c.check(err)
	c.tagma("backup monday")
	var keys [2][]byte
	for i := 0; keys[0] == nil || keys[1] == nil; i++ {
		key := fmt.Append(nil, i)
		keys[table.ShardOf(key)] = key
	}
	part := func(shard int) kv.Txn { return kv.Txn{Then: []kv.Op{kv.Put{Key: keys[shard]}}} }
	m := twophase.Manifest{Client: c.signer("client").Public()}
	for shard, name := range table.Keyspaces() {
		m.Parts = append(m.Parts, twophase.Member{Keyspace: name, Digest: sha256.Sum256(part(shard).Encode())})
	}
	m.Parts[0].Keyspace = cmp.Or(first, m.Parts[0].Keyspace)
	prepare := func(shard int) error {
		_, err := x.Keyspace(m.Parts[shard].Keyspace).As(kv.Root).Execute(t.Context(), kv.Prepare{Manifest: m.Encode(), Part: part(shard)})
		return err
	}
	testcluster.Until(c, "a part that arrives in time", func() bool { // a client also begins again
		m.Deadline = time.Now().UnixMilli() + twophase.Window - 1000
		err = prepare(0)
		return !errors.Is(err, kv.CodeDeadline)
	})
	c.check(err)
	restore()
	if err := prepare(1); !errors.Is(err, kv.CodeDeadline) {
		t.Errorf("I20: after the restore, the second part gives %v", err)
	}
	for _, key := range keys {
		if _, found, err := table.Get(t.Context(), key); found || err != nil {
			t.Errorf("I20: key %s exists: %t, %v", key, found, err)
		}
	}
}

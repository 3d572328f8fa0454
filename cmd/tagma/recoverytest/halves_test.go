//go:build unix

package recoverytest

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// One shard has prepared its part when the restore begins, and the other gets its own afterwards.
func TestRestoreOfATableLeavesNoHalfTransaction(t *testing.T) {
	testenv.FullTier(t) // it waits for the transaction's deadline
	c := newCluster(t, 1, func(*client.Genesis) {})
	x := c.client("old")
	table, err := x.CreateTable(t.Context(), "bank", client.TableOptions{TableLayout: client.TableLayout{Shards: 2}, RootPassword: "secret"})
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
	prepare := func(shard int) error {
		if _, err := x.Keyspace(m.Parts[shard].Keyspace).Login(t.Context(), kv.Root, "secret"); err != nil { // a restore ends logins
			return err
		}
		_, err := x.Keyspace(m.Parts[shard].Keyspace).As(kv.Root).Execute(t.Context(), kv.Prepare{Manifest: m.Encode(), Part: part(shard)})
		return err
	}
	testcluster.Until(c, "a part that arrives in time", func() bool { // a client also begins again
		m.Deadline = time.Now().UnixMilli() + twophase.Window - 1000
		err = prepare(0)
		return !errors.Is(err, kv.CodeDeadline)
	})
	c.check(err)
	c.tagma("restore monday --table bank --yes --keep-access")
	if err := prepare(1); !errors.Is(err, kv.CodeDeadline) {
		t.Errorf("I20: after the restore, the second part gives %v", err)
	}
	table, err = x.LoginTable(t.Context(), "bank", kv.Root, "secret")
	c.check(err)
	for _, key := range keys {
		if _, found, err := table.Get(t.Context(), key); found || err != nil {
			t.Errorf("I20: key %s exists: %t, %v", key, found, err)
		}
	}
}

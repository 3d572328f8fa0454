package directory_test

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/wire"
)

// approveRestore returns the ID of the approval, and skips its event.
func (c *chronicle) approveRestore(target string, table bool) wire.Digest {
	c.must(c.sign(&directory.RestoreKeyspaces{Target: []byte(target), Source: []byte(target), Table: table}))
	all, _ := c.events(0)
	c.seen = uint64(len(all))
	return c.Policy().Restore.ID
}

func TestEndOfARestoreIsRecordedOnce(t *testing.T) {
	c := newChronicle(t, protocol.V3)
	operator, forgotten := c.founding.Operators[0].Key, c.approveRestore("old", false)
	for i := range 6 {
		c.approveRestore(fmt.Sprint(i), false)
	}
	first, second := c.approveRestore("shop", false), c.approveRestore("k/tables/t/", true)
	if c.EndRestore(key(0), first, false) == nil {
		t.Error("a node has ended a restore")
	}
	for range 2 {
		c.must(c.EndRestore(operator, forgotten, false))
		c.must(c.EndRestore(operator, first, false))
		c.must(c.EndRestore(operator, second, true))
	}
	c.shows(`recovery: An operator reported that the restore of keyspace "shop" finished.`,
		`recovery: An operator reported that the restore of the table in "k/tables/t/" was cancelled, and left it empty.`)
	if all, _ := c.events(1 << directory.EventRecovery); all[0].Signed != 1 || all[0].Signers[0].Name != "ash" {
		t.Errorf("%+v", all[0])
	}
}

func TestSpentGrantLeavesThePolicy(t *testing.T) {
	c := newChronicle(t, protocol.V3)
	requireGrant := func(when string, want wire.Digest) {
		t.Helper()
		c.must(c.Run(&directory.Configure{Name: directory.ShardBytesName, Value: "1MiB"}))
		if c.Commit(); c.Policy().Restore.ID != want {
			t.Errorf("%s, the policy has %+v", when, c.Policy().Restore)
		}
	}
	id := c.approveRestore("shop", false)
	requireGrant("during a restore", id)
	c.must(c.EndRestore(c.founding.Operators[0].Key, id, false))
	requireGrant("after a restore", wire.Digest{})
	c.approveRestore("shop", false)
	c.Directory = directory.Edit(c.rows, c.Policy().Restore.Expires+1)
	requireGrant("after an hour", wire.Digest{})
}

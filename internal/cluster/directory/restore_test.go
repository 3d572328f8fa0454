package directory_test

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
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
	id = c.approveRestore("shop", false)
	c.Directory = directory.Edit(c.rows, c.Policy().Restore.Expires)
	requireGrant("in its last millisecond", id)
	c.Directory = directory.Edit(c.rows, c.Policy().Restore.Expires+1)
	requireGrant("after an hour", wire.Digest{})
}

// Replicas ask this when they execute the start of a restore, so even the last millisecond is a replicated result.
func TestGrantCoversItsTargetUntilItExpires(t *testing.T) {
	for _, x := range []struct {
		target, keyspace string
		table            bool
		late             int64
		want             bool
	}{
		{target: "shop", keyspace: "shop", want: true},
		{target: "shop", keyspace: "shop", late: 1},
		{target: "shop", keyspace: "shop2"},
		{target: "t/", keyspace: "t/1", table: true, want: true},
		{target: "t/", keyspace: "t/1", table: true, late: 1},
		{target: "t/", keyspace: "u/1", table: true},
		{keyspace: "shop", table: true},
	} {
		g := directory.RestoreGrant{Target: x.target, Table: x.table, Expires: now}
		if g.Covers([]byte(x.keyspace), now+x.late) != x.want {
			t.Errorf("%+v: got %t", x, !x.want)
		}
	}
}

// A restore travels as a reset of access. An operator's reset must stay one, whatever the keyspace is called.
func TestResetOfAKeyspaceIsNoRestore(t *testing.T) {
	restore := directory.RestoreTask{ID: wire.Digest{'a'}, Phase: directory.RestoreSwitching}
	task := restore.Task(1)
	if got, ok := task.Restore(); !ok || got != restore {
		t.Fatalf("the task stands for %+v", got)
	}
	deletion := task
	deletion.Kind, task.Keyspace = directory.DeleteKeyspace, codec.Encode(&restore)
	for _, other := range []directory.Task{task, deletion} {
		if got, ok := other.Restore(); ok {
			t.Errorf("%+v counts as %+v", other, got)
		}
	}
}

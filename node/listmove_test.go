package node

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// The new group has other slots and other members, and the keys are deleted there. The list
// still has the rows of its revision.
func TestListContinuesAcrossAMove(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newTwoGroups(t)
	c.start(0, 1, 2, 3, 4)
	app, all := c.app("moves"), kv.Prefix([]byte("k"))
	var want, got []kv.KV
	for i := range byte(5) {
		put := kv.Put{Key: []byte{'k', i}, Value: bytes.Repeat([]byte{i}, 600<<10)}
		_, revision, err := app.Put(c.ctx, put)
		noError(t, err)
		want = append(want, kv.KV{Key: put.Key, Value: put.Value, Create: revision, Mod: revision, Version: 1})
	}
	owner, pages := uint64(0), 0
	noError(t, app.Pages(c.ctx, kv.Range{Interval: all}, func(page kv.RangeReply, _ int64) error {
		if got, pages = append(got, page.KVs...), pages+1; pages != 2 {
			return nil
		}
		owner = c.command(&directory.MoveKeyspace{Keyspace: []byte("moves"), Target: 1}).Owner([]byte("moves")).ID
		_, _, err := c.app("moves").Delete(c.ctx, kv.DeleteRange{Interval: all}) // another client, so that app still asks the old group
		return err
	}))
	if owner != 1 || pages < 3 || !reflect.DeepEqual(got, want) {
		t.Errorf("the keyspace is in group %d, and the list has %d rows in %d pages, want the %d that were written", owner, len(got), pages, len(want))
	}
}

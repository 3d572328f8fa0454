package recovery_test

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// Node 3 misses a write, and node 0 votes for it. A copy of node 0 from before its start knows nothing of that vote.
func TestCopyFromBeforeTheFirstStartRulesOutNoLoss(t *testing.T) {
	t.Parallel()
	c := testcluster.Create(t, testcluster.Genesis(4))
	unused := copyOf(t, c.NodeDir(0))
	x := testcluster.Connect(t, c.Options)
	put := func(value string) {
		_, _, err := x.Put(t.Context(), kv.Put{Key: []byte("k"), Value: []byte(value)})
		check(t, err)
	}
	for _, id := range []int{0, 1, 3} {
		c.Start(id, node.Options{})
	}
	put("old")
	c.Stop(3)
	c.Start(2, node.Options{})
	put("new")
	c.StopAll()

	stale := salvaged(t, unused, c.NodeDir(3))
	if stale.Complete() || stale.Intact() != 1 || !stale.Survivors[0].EmptyLog {
		t.Errorf("with the copy: %+v", stale)
	}
	if whole := salvaged(t, c.NodeDir(0), c.NodeDir(3)); !whole.Complete() || whole.State.Seq <= stale.State.Seq {
		t.Errorf("with the node's own directory: %+v", whole)
	}
}

// A member that has not joined a group tells that it has not voted there, but an unused copy of it does not.
func TestCopyFromBeforeTheFirstStartVouchesForNoOtherGroup(t *testing.T) {
	t.Parallel()
	c := testcluster.Create(t, twoGroups(2, 3, 4, 5))
	unused := copyOf(t, c.NodeDir(5))
	for _, id := range []int{0, 2, 3, 4} {
		c.Start(id, node.Options{})
	}
	writeToBoth(t, c, 1)
	c.StopAll()
	if s := salvaged(t, c.NodeDir(0), c.NodeDir(2), unused); s.Complete() || !slices.Equal(s.Lossy, []uint64{1}) {
		t.Errorf("with the copy: %+v", s)
	}
	if s := salvaged(t, c.NodeDir(0), c.NodeDir(2), c.NodeDir(4)); len(s.Lossy) > 0 {
		t.Errorf("with a member that has run: %+v", s)
	}
}

package exec

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// A put needs its session, the result that it acknowledges, its key, and the keyspace's entry in the due index.
func TestPutLooksUpFewRowsInATableOfManyShards(t *testing.T) {
	testenv.Slow(t)
	const shards, most = 1024, 6
	x := newTable(t, 0, 0)
	x.header.ID, x.header.Roots = "mnopqrstuvwx", shards/4
	var leaves [][]byte
	for root, name := range x.header.RootNames() {
		x.header.Root, x.root = root, []byte(name)
		x.expect(kv.CodeOK, x.root, kv.InitShard{Header: x.header.Encode()})
		x.order(directory.SplitShard{Levels: 2})
		x.finish()
		leaves = append(leaves, x.leaves(x.root)...)
	}
	if len(leaves) != shards {
		t.Fatalf("the table has %d shards", len(leaves))
	}
	keys := make([][]byte, shards) // by root, and then by the two bits below it
	for i, missing := 0, shards; missing > 0; i++ {
		key := fmt.Append(nil, i)
		at := x.header.Locate(key)
		if leaf := 4*at.Root + 2*at.Bit(0) + at.Bit(1); keys[leaf] == nil {
			keys[leaf], missing = key, missing-1
		}
	}
	for round := range 4 {
		for i, leaf := range leaves {
			before := x.state.Rows.Lookups()
			x.expect(kv.CodeOK, leaf, kv.InShard{Op: kv.Put{Key: keys[i]}})
			if lookups := x.state.Rows.Lookups() - before; round > 1 && lookups > most {
				t.Fatalf("a put into shard %d makes %d lookups", i, lookups)
			}
		}
		x.wall += 600
	}
}

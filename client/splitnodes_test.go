package client_test

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// TestShardSplitsForItsSize reads a table back through a client that has not heard of its split.
func TestShardSplitsForItsSize(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, params, genesis := t.Context(), message.Defaults(), testcluster.Genesis(4)
	params.Quiet = 10
	genesis.Params = files.NewGenesisParams(params)
	genesis.Settings = map[string]string{"rebalance": "on", directory.ShardBytesName: "256KiB"}
	cluster := testcluster.Start(t, genesis, node.Options{})
	table, err := testcluster.Connect(t, cluster.Options).CreateTable(ctx, "t", client.TableOptions{})
	must(err)
	stale, err := testcluster.Connect(t, cluster.Options).Table(ctx, "t")
	must(err)
	var puts []kv.Put
	for i := range byte(20) {
		puts = append(puts, kv.Put{Key: fmt.Append(nil, i), Value: bytes.Repeat([]byte{i}, 16<<10)})
		_, _, err := table.Put(ctx, puts[i])
		must(err)
	}
	testcluster.Until(t, "the shard splits", func() bool {
		shards, err := table.Shards(ctx)
		must(err)
		return len(shards) > 1
	})
	for _, put := range puts {
		if pair, _, err := stale.Get(ctx, put.Key); err != nil || pair.Version != 1 || !bytes.Equal(pair.Value, put.Value) {
			t.Errorf("key %s has %d bytes in version %d (%v)", put.Key, len(pair.Value), pair.Version, err)
		}
	}
}

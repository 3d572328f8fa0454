package client_test

import (
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestTransactionsOnTwoGroups(t *testing.T) {
	g := testcluster.Genesis(4)
	g.Settings = map[string]string{"rebalance": "off"}
	g.Groups = []files.GenesisGroup{
		{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: []int{1, 2, 3, 0}, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
	}
	c := testcluster.Connect(t, testcluster.Start(t, g, node.Options{}).Options)
	a, b, key := c.Keyspace("a"), c.Keyspace("b"), []byte("k")
	op := kv.Txn{Compares: []kv.Compare{kv.Absent(key)}, Then: []kv.Op{kv.Put{Key: key, Value: key}}}
	for _, want := range []bool{true, false} {
		if replies, err := c.Transact(t.Context(), a.Part(op), b.Part(op)); err != nil || replies[0].Succeeded != want || replies[1].Succeeded != want {
			t.Fatalf("%+v, %v", replies, err)
		}
		for _, in := range []*client.Client{a, b} {
			if pair, _, err := in.Get(t.Context(), key); err != nil || pair.Version != 1 {
				t.Fatalf("%+v, %v", pair, err)
			}
		}
	}
}

package client_test

import (
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

func TestDefaultTableHasOneShardOnEachNode(t *testing.T) {
	t.Parallel()
	const part = directory.Space / 4
	genesis := testcluster.Genesis(2)
	genesis.Settings = map[string]string{"rebalance": "off"} // the planner would add groups
	for id := range uint64(4) {
		genesis.Groups = append(genesis.Groups, files.GenesisGroup{ID: id, Nodes: []int{int(id % 2)}, Ranges: directory.Ranges{{Lo: id * part, Hi: (id + 1) * part}}})
	}
	c := testcluster.Connect(t, testcluster.Start(t, genesis, node.Options{}).Options)
	table, err := c.CreateTable(t.Context(), "t", client.TableOptions{})
	if err != nil {
		t.Fatal(err)
	}
	shards, err := table.Shards(t.Context())
	var held [2]int
	for _, s := range shards {
		held[directory.Position([]byte(s.Keyspace))/part%2]++
	}
	if err != nil || held != [2]int{1, 1} {
		t.Errorf("the nodes hold %v shards (%v)", held, err)
	}
}

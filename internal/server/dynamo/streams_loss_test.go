package dynamo_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/node"
)

// startTwoGroups gives the upper half of the hash space to group 1, on the nodes 2 to 5.
func startTwoGroups(t *testing.T) *testcluster.Cluster { return startSecondGroupOn(t, 2, 3, 4, 5) }

// startSecondGroupOn is startTwoGroups for other nodes, in ascending order.
func startSecondGroupOn(t *testing.T, nodes ...int) *testcluster.Cluster {
	genesis := testcluster.Genesis(slices.Max(nodes) + 1)
	genesis.Renewal, genesis.Settings = true, map[string]string{"rebalance": "off"}
	genesis.Groups = []files.GenesisGroup{
		{Nodes: []int{0, 1, 2, 3}, Ranges: directory.Ranges{{Hi: directory.Space / 2}}},
		{ID: 1, Nodes: nodes, Ranges: directory.Ranges{{Lo: directory.Space / 2, Hi: directory.Space}}},
	}
	return testcluster.Start(t, genesis, node.Options{})
}

func inSecondGroup(keyspace string) bool {
	return directory.Position([]byte(keyspace)) >= directory.Space/2
}

// recoverSecondGroup rebuilds it from one member's data, which cannot be shown to have every write.
func (w *world) recoverSecondGroup() {
	w.cluster.Stop(4, 5)
	w.cluster.Submit(testcluster.Admin(w, w.operator()), &directory.Recover{
		Groups:      []directory.Replacement{{Group: 1, Survivors: []int{2}, Members: []int{0, 1, 2, 3}}},
		Concessions: directory.Concessions{Destroyed: []int{4, 5}, AcceptLoss: true}})
}

// Some of the recovered shards are empty, and so keep their revision.
func TestLossyRecoveryOfAnotherShardEndsAStream(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	cluster := startTwoGroups(t)
	var old consumer
	var keyspaces []string
	for spared := false; !spared; {
		old = newWorld(t, cluster).gateway().createStreamed(16, bothImages)
		table := old.table()
		keyspaces = table.Keyspaces()
		spared = !inSecondGroup(keyspaces[table.ShardOf(schema.Row)]) && slices.ContainsFunc(keyspaces, inSecondGroup)
	}
	g, shards := old.gateway, old.shards()
	var want []string
	for i := range 12 {
		g.put(strconv.Itoa(i), "red")
		want = append(want, fmt.Sprintf("MODIFY %d red>blue", i))
	}
	iterators := make([]string, len(shards))
	for i, s := range shards {
		_, iterators[i] = old.drain(old.seek("", s.ShardID, "TRIM_HORIZON", ""), 1000)
	}

	g.recoverSecondGroup()
	for i, s := range shards {
		if inSecondGroup(keyspaces[i]) {
			old.seek(notFound, s.ShardID, "TRIM_HORIZON", "")
			old.seek(notFound, s.ShardID, "LATEST", "")
			old.askStreams(notFound, "GetRecords", `{"ShardIterator": %q}`, iterators[i])
		}
	}
	old.askStreams(notFound, "DescribeStream", `{"StreamArn": %q}`, old.arn)
	if t.Failed() {
		return
	}

	g.maintain()
	testcluster.Until(t, "the stream has a new ARN", func() bool { return g.latestStream().arn != old.arn })
	g.awaitActive()
	renewed := g.latestStream()
	for i, s := range shards {
		old.seek(notFound, s.ShardID, "TRIM_HORIZON", "")
		old.askStreams(notFound, "GetRecords", `{"ShardIterator": %q}`, iterators[i])
	}
	g.expectRecords(renewed.readAll(1000))
	for i := range want {
		g.put(strconv.Itoa(i), "blue")
	}
	g.expectRecords(renewed.readAll(1000), want...)
	g.expectHeld(store.StreamRetention)
}

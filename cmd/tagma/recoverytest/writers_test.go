//go:build unix

package recoverytest

import (
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/planner"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

func TestWritersSurviveMovesRestoresAndRecoveries(t *testing.T) {
	testenv.FullTier(t)
	at := directory.Position([]byte("shop"))
	own := directory.Ranges{{Lo: at, Hi: at + 1}}
	c := newCluster(t, 4, func(g *client.Genesis) {
		nodes := []int{0, 1, 2, 3}
		g.Settings = map[string]string{"rebalance": "off"}
		g.Groups = []files.GenesisGroup{{Nodes: nodes, Ranges: directory.Everything().Without(own)}, {ID: 1, Nodes: nodes, Ranges: own}}
	})
	x, key := c.client("old"), []byte("k")
	for _, op := range []kv.Op{kv.Put{Key: key}, kv.DeleteRange{Interval: kv.Key(key), Expired: true}, kv.Put{Key: key, Value: make([]byte, 600)}} {
		_, err := x.Keyspace("shop").Execute(c.Context(), op)
		c.check(err)
	}
	want, err := x.Keyspace("shop").KeyHistory(c.Context(), key, "")
	c.check(err)
	if len(want.Versions) != 3 || want.Versions[2].Writer == nil {
		t.Fatalf("the history is %+v", want)
	}
	expect := func(after string, from *client.Client, versions int, restored bool) {
		t.Helper()
		got, err := from.KeyHistory(c.Context(), key, "")
		c.check(err)
		if !reflect.DeepEqual(got.Versions, want.Versions[:versions]) || (got.Restored != 0) != restored {
			t.Errorf("after %s, the history is %+v", after, got)
		}
	}
	current := c.follow("old")
	testcluster.Until(t, "the cluster has settled", func() bool { return planner.Settled(current()) })
	c.tagma("keyspace move shop 0")
	testcluster.Until(t, "the keyspace has moved", func() bool { s := current(); return s.Owner([]byte("shop")).ID == 0 && planner.Settled(s) })
	expect("a move", x.Keyspace("shop"), 3, false)
	c.tagma("backup monday")
	c.tagma("restore monday --keyspace shop --as copy --yes")
	expect("the restore of a copy", x.Keyspace("copy"), 3, true)
	c.stop("old/node-*")

	c.tagma("recover quorum --from old/node-1 --from old/node-3 --spare-keys --dir recovered --yes")
	c.start("recovered/node-*")
	got, err := c.client("recovered").Keyspace("shop").KeyHistory(c.Context(), key, "")
	c.check(err)
	if !reflect.DeepEqual(got.Versions, want.Versions) {
		t.Errorf("after a recovery, the history is %+v", got)
	}
	c.stop("recovered/node-*")

	c.tagma("restore monday --operator old/operator --spare-keys --dir restored")
	c.start("restored/node-*")
	expect("the restore of the cluster", c.client("restored").Keyspace("shop"), 3, true)
}

func TestBackupOfALaterProtocolWaitsForTheUpgrade(t *testing.T) {
	older := newCluster(t, 1, func(g *client.Genesis) { g.Protocol = protocol.OldestServed })
	newer := createCluster(t, 1, func(*client.Genesis) {})
	newer.start("old/node-*")
	newer.check(newer.increment(newer.client("old"), "shop"))
	newer.tagma("backup monday")
	older.exits(1, "run `tagma upgrade` first", "restore "+newer.path("monday")+" --keyspace shop --yes")
}

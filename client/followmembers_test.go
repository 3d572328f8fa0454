package client_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// hasOneSubscription asks the node with a metrics address.
func hasOneSubscription(address string) bool {
	response, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		return false
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	text, err := io.ReadAll(response.Body)
	return err == nil && bytes.Contains(text, []byte("\ntagma_subscriptions 1\n"))
}

func TestAWatchOutlastsTheReplacementOfAMember(t *testing.T) {
	t.Parallel()
	cluster := startNodes(t, 4, nil)
	watcher, writer := open(t, cluster, time.Minute), open(t, cluster, time.Minute)
	testcluster.AwaitLinks(t, watcher, 4)
	f := startFollowing(t, watcher, client.Selection{Keys: kv.Key([]byte("k"))})
	step := func() {
		t.Helper()
		revision := mustPut(t, writer, "k", "")
		if got := f.await(revision); !slices.Equal(got, []string{fmt.Sprint("k@", revision)}) {
			t.Fatalf("got %q for revision %d", got, revision)
		}
	}
	step()
	before := watcher.WatchStats().Fallbacks

	dir := t.TempDir()
	key, err := node.Generate(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Adopt(dir, cluster.Genesis); err != nil {
		t.Fatal(err)
	}
	cluster.Stop(1)
	step()
	newcomer := directory.Identity{Node: placement.Node{Key: key.Public(), Address: testport.Address(t)}}
	cluster.Submit(testcluster.Admin(t, cluster.Options), &directory.ReplaceNode{ID: 1, With: newcomer})
	testcluster.Until(t, "the watcher knows the newcomer", func() bool {
		step()
		return slices.Contains(watcher.Config().Members, key.Public())
	})
	step() // the newcomer does not run yet

	metrics := testport.Address(t)
	cluster.StartDir(dir, node.Options{Metrics: metrics})
	testcluster.Until(t, "the newcomer has the subscription", func() bool { return hasOneSubscription(metrics) })
	step()
	cluster.Stop(2) // the quorum now needs the newcomer
	step()
	step()
	if stats := watcher.WatchStats(); stats.Fallbacks != before || stats.Polling != 0 {
		t.Errorf("the watch has polled: %+v, with %d fallbacks before the replacement", stats, before)
	}
}

// A gateway's alert counts its client's suspects, so it must end without a restart.
func TestClientStopsSuspectingAReplacedLiar(t *testing.T) {
	t.Parallel()
	t.Run("busy", func(t *testing.T) {
		c := outliveLiar(t)
		testcluster.Until(t, "the client suspects no node", func() bool {
			mustPut(t, c, "k", "v")
			return len(c.Suspects()) == 0
		})
	})
	t.Run("idle", func(t *testing.T) {
		testenv.LongTier(t) // an idle client asks for the directory's version once a minute
		c := outliveLiar(t)
		testcluster.Until(t, "the client suspects no node", func() bool { return len(c.Suspects()) == 0 })
	})
}

// outliveLiar returns a client that has caught node 2 in a lie, after which an operator has replaced that node.
func outliveLiar(t *testing.T) *client.Client {
	cluster := startNodes(t, 4, map[int]string{2: "lie"})
	c := open(t, cluster, time.Minute)
	testcluster.Until(t, "the client suspects the liar", func() bool {
		mustPut(t, c, "k", "v")
		return slices.Equal(c.Suspects(), []int{2})
	})
	cluster.Stop(2)
	key, err := node.Generate(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	successor := directory.Identity{Node: placement.Node{Key: key.Public(), Address: testport.Address(t)}}
	cluster.Submit(testcluster.Admin(t, cluster.Options), &directory.ReplaceNode{ID: 2, With: successor})
	return c
}

package node

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/test/testport"
)

func TestMissingLinkHoldsUpReadinessAndRotation(t *testing.T) {
	t.Parallel()
	c, closed := newCluster(t, 4), testport.Address(t)
	metrics := make([]string, len(c.nodes))
	for id, addresses := range []map[int]string{nil, {2: closed}, {1: closed}, nil} {
		metrics[id] = testport.Address(t)
		n, err := Start(Options{Dir: c.dirs[id], Metrics: metrics[id], Addresses: addresses})
		c.check(err)
		c.nodes[id] = n
		t.Cleanup(func() { c.stop(id) })
	}
	await := func(id int, want string) {
		t.Helper()
		pollUntil(t, "/readyz says "+want, func() bool {
			_, body := httpGet(t, "http://"+metrics[id]+"/readyz")
			return strings.HasPrefix(body, want)
		})
	}
	pollUntil(t, "the link postpones the key rotation of a third node", func() bool {
		err := othersReady(t.Context(), Options{Dir: c.dirs[3]})
		return err != nil && strings.Contains(err.Error(), "has no link to node")
	})
	await(0, "ok")
	await(2, "not ready: it has had no link to nodes [1]")
	c.stop(1)
	c.start(1)
	await(2, "ok")
}

// No client ever sends a request here, so only the monitor's question can bring about the new view.
func TestReplicaThatLeftAloneBecomesReadyInAnIdleGroup(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for route, ready := range map[string]string{"readyz": "ok\n", "metrics": `tagma_ready{group="0"} 1`} {
		t.Run(route, func(t *testing.T) {
			t.Parallel()
			params := message.Defaults()
			params.ViewMax = 200 // the primary gives up a view that is 4 s old
			c := newCluster(t, 4, func(g *client.Genesis) { g.Params = files.NewGenesisParams(params) })
			for _, id := range []int{0, 1, 2} {
				c.start(id)
			}
			metrics := testport.Address(t)
			n, err := Start(Options{Dir: c.dirs[3], Metrics: metrics})
			c.check(err)
			c.nodes[3] = n
			t.Cleanup(func() { c.stop(3) })
			isReady := func() bool {
				_, body := httpGet(t, "http://"+metrics+"/"+route)
				return strings.Contains(body, ready)
			}
			pollUntil(t, "the node is ready", isReady)
			n.inLoop(t.Context(), func() {
				h := n.core.Replica(0).Host
				h.Plane().Depose()
				if h.Report().Active {
					t.Error("the replica has not left its view")
				}
			})
			n.wake()
			pollUntil(t, "the node is ready again", isReady)
		})
	}
}

func TestProbesReadmitAReplicaThatLeftAlone(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	params := message.Defaults()
	params.ViewMax = 200 // the primary gives up a view that is 4 s old
	c := newCluster(t, 4, func(g *client.Genesis) { g.Params = files.NewGenesisParams(params) })
	c.start(0, 1, 2, 3)
	user, err := client.Open(client.Options{Genesis: c.genesis, Key: c.key})
	c.check(err)
	defer user.Close()
	votesFrom := func(view message.View) func() bool {
		return func() bool {
			r := user.Probe(t.Context())[3].Report
			return r != nil && r.Active && r.View >= view
		}
	}
	pollUntil(t, "the replica votes", votesFrom(0))
	var left *message.Report
	c.nodes[3].inLoop(t.Context(), func() {
		h := c.nodes[3].core.Replica(0).Host
		h.Plane().Depose()
		left = h.Report()
	})
	c.nodes[3].wake()
	if left.Active || left.View == 0 {
		t.Fatalf("the replica reports view %d, active %t", left.View, left.Active)
	}
	pollUntil(t, "the replica votes again", votesFrom(left.View))
}

func TestUnresolvedNameIsNotCalledInUse(t *testing.T) {
	t.Parallel()
	_, err := Start(Options{Dir: newCluster(t, 1).dirs[0], Listen: "no..name:7400"}) // malformed, so no resolver is asked
	if err == nil || !strings.Contains(err.Error(), "does not resolve") || strings.Contains(err.Error(), "free the address") {
		t.Error(err)
	}
}

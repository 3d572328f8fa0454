package client_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func startInBubble(t *testing.T, network *bubble.Network, genesis *client.Genesis) *twoGroups {
	cluster, hosts := bubble.Create(t, network, genesis)
	for id := range hosts {
		cluster.Start(id, node.Options{})
	}
	return newTwoGroups(t, cluster, t.Name())
}

// putNumbered gives some keys of keyspace a values of one size.
func (g *twoGroups) putNumbered(count, size int) (keys [][]byte) {
	for i := range count {
		keys = append(keys, fmt.Append(nil, "n", i))
		g.execute(g.a, kv.Put{Key: keys[i], Value: make([]byte, size)})
	}
	return keys
}

func (g *twoGroups) expectFound(results []client.GetResult) {
	g.Helper()
	for i, r := range results {
		if r.Err != nil || r.KV.Key == nil {
			g.Fatalf("key %d gives %q, %v", i, r.KV.Key, r.Err)
		}
	}
}

// The lock never ends, because the other group of its transaction is lost.
func TestGetAllFailsOnlyALockedKey(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis := twoGroupsGenesis()
		genesis.Groups[0].Nodes, genesis.Groups[1].Nodes = []int{0}, []int{1}
		genesis.Nodes = []files.GenesisNode{genesis.Nodes[0], genesis.Nodes[1]}
		g := startInBubble(t, network, genesis)
		keys := g.putNumbered(10, 1)
		g.cluster.Stop(1)
		g.lock()
		ctx, stop := context.WithTimeout(t.Context(), 2*time.Second)
		defer stop()
		results := g.a.GetAll(ctx, append(keys, txnKey), client.GetOptions{})
		g.expectFound(results[:len(keys)])
		if err := results[len(keys)].Err; err == nil || client.Unknown(err) {
			t.Errorf("the locked key gives %v", err)
		}
	})
}

func TestGetAllFailsOnlyAForbiddenKeyAndKeepsToALowerLimit(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		g := startInBubble(t, network, twoGroupsGenesis())
		keys := g.putNumbered(txnOps+1, 1)
		g.expectFound(g.a.GetAll(t.Context(), keys, client.GetOptions{}))
		if reads, _ := g.a.Reads(); reads > 3 {
			t.Errorf("one key more than max-txn-ops takes %d reads", reads)
		}

		secret, err := client.NewSecret(t.Context(), "password")
		g.must(err)
		numbered := kv.Permission{Interval: kv.Prefix([]byte("n")), Read: true}
		g.execute(g.a, kv.Access{Do: kv.UserAdd, User: kv.Root, Secret: secret},
			kv.Access{Do: kv.UserGrant, User: kv.Root, Role: kv.Root},
			kv.Access{Do: kv.UserAdd, User: "ann", Secret: secret},
			kv.Access{Do: kv.RoleAdd, Role: "r"}, kv.Access{Do: kv.UserGrant, User: "ann", Role: "r"},
			kv.Access{Do: kv.RoleGrant, Role: "r", Permission: numbered},
			kv.Access{Do: kv.AccessEnable})
		_, err = g.a.Login(t.Context(), "ann", "password")
		g.must(err)
		results := g.a.As("ann").GetAll(t.Context(), append(keys, txnKey), client.GetOptions{})
		g.expectFound(results[:len(keys)])
		if err := results[len(keys)].Err; !errors.Is(err, kv.CodeDenied) {
			t.Errorf("the forbidden key gives %v", err)
		}
	})
}

// A coordinator has every read ordered. Together these values exceed the rows of an ordered operation.
func TestGetAllThroughACoordinatorExceedsNoAllowance(t *testing.T) {
	for _, genesis := range []*client.Genesis{testcluster.PreviousGenesis(1), testcluster.Genesis(1)} {
		bubble.Run(t, func(t *testing.T, network *bubble.Network) {
			g := startInBubble(t, network, genesis)
			key, keys := g.putNumbered(1, 1<<20)[0], make([][]byte, 24)
			for i := range keys {
				keys[i] = key
			}
			o := g.cluster.Options
			o.Coordinators = []int{0}
			relayed := testcluster.Connect(t, o).Keyspace(g.a.ControlPlane().KeyspaceName())
			g.expectFound(relayed.GetAll(relayed.ControlPlane().Soon(t.Context()), keys, client.GetOptions{}))
			if agreed, _ := relayed.Reads(); agreed > 0 {
				t.Errorf("%d reads were not ordered", agreed)
			}
		})
	}
}

func TestGetAllIsLinearizableAndNotOrderedBesideWrites(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		s := startSites(t, network, testcluster.Genesis(4), time.Millisecond, 4*time.Millisecond, 9*time.Millisecond,
			15*time.Millisecond)
		reader, writer := testcluster.Connect(t, s.Options), s.other()
		keys := [][]byte{[]byte("a"), []byte("b"), []byte("c"), []byte("d")}
		ctx, stop := context.WithCancel(t.Context())
		var writing sync.WaitGroup
		defer writing.Wait()
		defer stop()
		for _, key := range keys[1:] {
			writing.Go(func() {
				for ctx.Err() == nil {
					_, _, _ = writer.Put(ctx, kv.Put{Key: key}) // the last one is cancelled
				}
			})
		}
		for range 10 {
			_, revision, err := writer.Put(ctx, kv.Put{Key: keys[0]})
			s.must(err)
			if got := reader.GetAll(ctx, keys, client.GetOptions{})[0]; got.KV.Mod != revision {
				t.Fatalf("after a write at revision %d, the key gives %+v", revision, got)
			}
		}
		if agreed, ordered := reader.Reads(); agreed != 10 || ordered != 0 {
			t.Errorf("%d reads were agreed, and %d ordered", agreed, ordered)
		}
	})
}

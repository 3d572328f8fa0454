package client_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

func TestSmallestNodeServes500ClientsOfTenKeys(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis := testcluster.Genesis(1)
		genesis.Clients = make([]string, 11)
		cluster, _ := bubble.Create(t, network, genesis)
		cluster.Start(0, node.Options{Memory: 128 << 20})
		for i := range 500 {
			c := testcluster.Connect(t, client.Options{Genesis: genesis, Key: cluster.Key(fmt.Sprint("client-", 1+i%10)), Timeout: 3 * time.Second})
			if _, _, err := c.Get(t.Context(), []byte("k")); err != nil {
				t.Fatalf("after %d clients: %v", i, err)
			}
		}
	})
}

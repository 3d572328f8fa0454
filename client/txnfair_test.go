package client_test

import (
	"fmt"
	"sync"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// abandonedLockEndsForAWaiter relies on expect, which gives up before the lock's deadline.
func (g *twoGroups) abandonedLockEndsForAWaiter() {
	g.lock()
	g.expect("", g.a)
}

func (g *twoGroups) hotKeyServesEveryCaller() {
	const connections, callers, rounds = 3, 3, 3
	table := g.table(4, false)
	var running sync.WaitGroup
	for i := range connections {
		own, err := testcluster.Connect(g, g.cluster.Options).Keyspace(g.nameIn(0)).Table(g.Context(), "t")
		g.must(err)
		for j := range callers {
			running.Go(func() {
				for round := range rounds {
					if err := own.Update(g.Context(), func(tx *client.Tx) error {
						value, _, err := tx.Get(txnKey)
						tx.Put(txnKey, append(value, 'x'))
						tx.Put(fmt.Append(nil, i, j, round), nil)
						return err
					}); err != nil {
						g.Error(err)
					}
				}
			})
		}
	}
	running.Wait()
	if pair, _, err := table.Get(g.Context(), txnKey); err != nil || len(pair.Value) != connections*callers*rounds {
		g.Errorf("the key has %q: %v", pair.Value, err)
	}
}

package client_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// keepTransferring runs transfers until stop is called.
func (g *twoGroups) keepTransferring(table *client.Table) (stop func()) {
	var stopped atomic.Bool
	var callers sync.WaitGroup
	for range 3 {
		callers.Go(func() {
			for !stopped.Load() {
				pair := rand.Perm(bankAccounts)
				if err := transfer(g.Context(), table, accountKey(pair[0]), accountKey(pair[1])); err != nil {
					g.Error(err)
					return
				}
				<-time.After(50 * time.Millisecond) // virtual; only one goroutine may call bubble.Advance
			}
		})
	}
	return func() { stopped.Store(true); callers.Wait() }
}

func (g *twoGroups) requireWhole(table *client.Table, m *client.TableMoment, err error) {
	g.Helper()
	g.must(err)
	total := sumOf(g.T, func(ctx context.Context, op kv.Range, yield func(kv.RangeReply, int64) error) error {
		_, err := table.List(ctx, op, m.Cursor, yield)
		return err
	})
	if !m.Whole || total != 0 {
		g.Errorf("at %s, the total is %d, and Whole is %t", m.Cursor, total, m.Whole)
	}
}

// [I23]
func TestReadOnlyKeyReadsABusyTableWholeAfterTheUpgrade(t *testing.T) {
	testenv.Slow(t)
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis, ctx, keys := twoGroupsGenesis(), t.Context(), allAccounts.Interval
		genesis.Protocol = protocol.OldestServed
		cluster, hosts := bubble.Create(t, network, genesis)
		for id := range hosts {
			cluster.Start(id, node.Options{})
		}
		g := newTwoGroups(t, cluster, t.Name())
		writable := g.table(8, false)
		table, err := g.withKey("reports", 0).Keyspace(g.nameIn(0)).Table(ctx, "t")
		g.must(err)
		reader := table.ControlPlane()
		stop := g.keepTransferring(writable)
		defer stop()
		bubble.Advance(2 * time.Second)
		early := time.Now().Add(-time.Second)
		requireSplit := func() {
			if m, err := reader.MomentAt(ctx, keys, early); err != nil || m.Whole {
				t.Errorf("a time before the upgrade gives %+v, %v", m, err)
			}
		}
		requireSplit()
		cluster.Upgrade()
		bubble.Advance(2 * time.Second)
		requireSplit()
		for range 3 {
			m, err := reader.Present(ctx, keys, false)
			g.requireWhole(table, m, err)
			m, err = reader.MomentAt(ctx, keys, time.Now().Add(time.Second))
			g.requireWhole(table, m, err)
		}
		stop()
		bubble.Advance(5 * time.Second) // agreed time stands still
		m, err := reader.MomentAt(ctx, keys, time.Now())
		g.requireWhole(table, m, err)
		_, err = reader.MomentAt(ctx, keys, time.Now().Add(3*time.Second))
		if refusal, ok := errors.AsType[*client.TimeError](err); !ok || refusal.Reason != client.TimeNotReached {
			t.Errorf("a future time gives %v", err)
		}
	})
}

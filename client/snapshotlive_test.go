package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

const bankAccounts = 12

var allAccounts = kv.Range{Interval: kv.Prefix([]byte("account"))}

func accountKey(i int) []byte { return fmt.Append(nil, "account", i) }

func balanceOf(value []byte) int {
	n, _ := strconv.Atoi(string(value)) // a missing account has nothing
	return n
}

func totalOf(page kv.RangeReply) (sum int) {
	for _, pair := range page.KVs {
		sum += balanceOf(pair.Value)
	}
	return sum
}

// totalByTxn adds up the balances that one transaction reads.
func (g *twoGroups) totalByTxn(table *client.Table) (sum int) {
	var op kv.Txn
	for i := range bankAccounts {
		op.Then = append(op.Then, kv.Range{Interval: kv.Key(accountKey(i))})
	}
	reply, _, err := table.Txn(g.Context(), op)
	g.must(err)
	for _, found := range reply.Replies {
		sum += totalOf(found.(kv.RangeReply))
	}
	return sum
}

// sumOf adds up the balances that a Pages method yields.
func sumOf(t *testing.T, pages func(context.Context, kv.Range, func(kv.RangeReply, int64) error) error) (sum int) {
	t.Helper()
	err := pages(t.Context(), allAccounts, func(page kv.RangeReply, _ int64) error {
		sum += totalOf(page)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

func transfer(ctx context.Context, table *client.Table, from, to []byte) error {
	return table.Update(ctx, func(tx *client.Tx) error {
		pairs, err := tx.GetAll(from, to)
		if err == nil {
			tx.Put(from, fmt.Append(nil, balanceOf(pairs[0].Value)-1))
			tx.Put(to, fmt.Append(nil, balanceOf(pairs[1].Value)+1))
		}
		return err
	})
}

func (g *twoGroups) snapshotsKeepTheTotalOfTransfers() {
	table := g.table(4, true)
	var stopped atomic.Bool
	var transfers atomic.Int64
	var balances [bankAccounts]atomic.Int64
	var callers sync.WaitGroup
	stop := func() { stopped.Store(true); callers.Wait() }
	defer stop()
	for range 4 {
		callers.Go(func() {
			for !stopped.Load() {
				pair := rand.Perm(bankAccounts)
				if err := transfer(g.Context(), table, accountKey(pair[0]), accountKey(pair[1])); err != nil {
					g.Error(err)
					return
				}
				balances[pair[0]].Add(-1)
				balances[pair[1]].Add(1)
				transfers.Add(1)
			}
		})
	}
	for i := range int64(3) {
		testcluster.Until(g, "more transfers", func() bool { return transfers.Load() > 8*(i+1) })
		snapshot, err := table.Snapshot(g.Context())
		g.must(err)
		single := 0
		for i := range bankAccounts {
			pair, _, err := snapshot.Get(g.Context(), accountKey(i))
			g.must(err)
			single += balanceOf(pair.Value)
		}
		if scanned := sumOf(g.T, snapshot.Pages); scanned != 0 || single != 0 {
			g.Errorf("a snapshot has the total %d by Pages and %d by Get", scanned, single)
		}
		if total := g.totalByTxn(table); total != 0 {
			g.Errorf("I21: a transaction reads the total %d", total)
		}
	}
	stop()
	for i := range balances {
		if pair, _, err := table.Get(g.Context(), accountKey(i)); err != nil || int64(balanceOf(pair.Value)) != balances[i].Load() {
			g.Errorf("account %d has %q (%v), want %d", i, pair.Value, err, balances[i].Load())
		}
	}
}

func (g *twoGroups) scanSeesAcknowledgedTransaction() {
	table := g.table(4, false)
	readOnly, err := g.withKey("reports", 0).Keyspace(g.nameIn(0)).Table(g.Context(), "t")
	g.must(err)
	totals := []func() int{
		func() int { return sumOf(g.T, readOnly.Pages) },
		func() int { return g.totalByTxn(readOnly) },
		func() int {
			page, _, err := readOnly.Range(g.Context(), allAccounts)
			g.must(err)
			return totalOf(page)
		},
	}
	for round := range 5 * len(totals) {
		var op kv.Txn
		for i := range bankAccounts {
			op.Then = append(op.Then, kv.Put{Key: accountKey(i), Value: fmt.Append(nil, round+1)})
		}
		_, _, err := table.Txn(g.Context(), op)
		g.must(err)
		if sum := totals[round%len(totals)](); sum != bankAccounts*(round+1) {
			g.Fatalf("a scan after transaction %d has the total %d", round+1, sum)
		}
	}
}

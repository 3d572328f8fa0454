package client_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

var fenceKey, fenceValue = []byte("fence"), []byte("1")

// keysInShards returns so many keys with a prefix, in as many different shards as the table has.
func keysInShards(table *client.Table, prefix string, count int) (keys [][]byte) {
	used := map[int]bool{}
	for i := 0; len(keys) < count; i++ {
		key := fmt.Append(nil, prefix, i)
		if shard := table.ShardOf(key); !used[shard] || len(used) == table.Layout().Shards {
			keys, used[shard] = append(keys, key), true
		}
	}
	return keys
}

// transactEach runs a transaction with one part for each key.
func transactEach(ctx context.Context, c *client.Client, table *client.Table, keys [][]byte, op func(key []byte) kv.Txn, more ...client.Part) ([]kv.TxnReply, error) {
	var parts []client.Part
	for _, key := range keys {
		parts = append(parts, table.Part(op(key)))
	}
	return c.Transact(ctx, append(parts, more...)...)
}

func create(key []byte) kv.Txn {
	return kv.Txn{Compares: []kv.Compare{kv.ModIs(key, 0)}, Then: []kv.Op{kv.Put{Key: key, Value: key}}}
}

func TestWideTransactionsCommitInTablesOfAnySize(t *testing.T) {
	testenv.Slow(t)
	genesis := twoGroupsGenesis()
	genesis.Settings = map[string]string{"rebalance": "off"}
	cluster, ctx := testcluster.Start(t, genesis, node.Options{}), t.Context()
	cluster.Options.Timeout = time.Minute
	g := newTwoGroups(t, cluster, "wide")
	for _, shards := range []int{1, client.MaxShards} {
		table, err := g.a.CreateTable(ctx, fmt.Sprintf("%064d", shards), client.TableOptions{TableLayout: client.TableLayout{Shards: shards}})
		g.must(err)
		for _, count := range []int{100, shards} {
			t.Run(fmt.Sprintf("%d keys in %d shards", count, shards), func(t *testing.T) { transactWidely(t, g.c, table, count) })
		}
	}
}

// transactWidely creates, reads and compares so many keys, each time in one transaction.
func transactWidely(t *testing.T, c *client.Client, table *client.Table, count int) {
	ctx := t.Context()
	keys, began := keysInShards(table, fmt.Sprint(count, "/"), count), time.Now()
	created, err := transactEach(ctx, c, table, keys, create)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("the creation took %v", time.Since(began))
	values, err := transactEach(ctx, c, table, keys, func(key []byte) kv.Txn { return then(kv.Range{Interval: kv.Key(key)}) })
	if err != nil {
		t.Fatal(err)
	}
	revisions := map[string]int64{}
	for i, key := range keys {
		pairs := values[i].Replies[0].(kv.RangeReply).KVs
		if !created[i].Succeeded || len(pairs) != 1 || string(pairs[0].Value) != string(key) {
			t.Fatalf("key %s has %+v", key, pairs)
		}
		revisions[string(key)] = pairs[0].Mod
	}
	unchanged, err := transactEach(ctx, c, table, keys, func(key []byte) kv.Txn {
		return kv.Txn{Compares: []kv.Compare{kv.ModIs(key, revisions[string(key)])}}
	})
	if err != nil {
		t.Fatal(err)
	}
	again, err := transactEach(ctx, c, table, keys, create)
	if err != nil || !unchanged[0].Succeeded || again[0].Succeeded {
		t.Fatalf("the compares are wrong (%v)", err)
	}
}

// More callers than the key's allowance has room for compare one fence, and others compete for the same keys.
func TestConcurrentWideTransactions(t *testing.T) {
	testenv.FullTier(t)
	genesis := testcluster.Genesis(4)
	cluster, ctx := testcluster.Start(t, genesis, node.Options{}), t.Context()
	cluster.Options.Timeout = 5 * time.Minute // the last caller waits for all the others
	g := newTwoGroups(t, cluster, "wide")
	table := g.table(128, false)
	_, _, err := table.Put(ctx, kv.Put{Key: fenceKey, Value: fenceValue})
	g.must(err)
	var callers sync.WaitGroup
	for caller := range 48 {
		callers.Go(func() {
			fence := table.Part(kv.Txn{Compares: []kv.Compare{kv.ValueIs(fenceKey, fenceValue)}})
			if replies, err := transactEach(ctx, g.c, table, keysInShards(table, fmt.Sprint(caller, "/"), 100), create, fence); err != nil || !replies[0].Succeeded {
				t.Errorf("caller %d: %v", caller, err)
			}
		})
	}
	callers.Wait()
	contended, winners := keysInShards(table, "all/", 100), make(chan struct{}, 3)
	for range cap(winners) {
		rival := newTwoGroups(t, cluster, "wide")
		opened, err := rival.a.Table(ctx, "t")
		g.must(err)
		callers.Go(func() {
			if replies, err := transactEach(ctx, rival.c, opened, contended, create); err != nil {
				t.Error(err)
			} else if replies[0].Succeeded {
				winners <- struct{}{}
			}
		})
	}
	if callers.Wait(); len(winners) != 1 {
		t.Errorf("%d rivals have created the same keys", len(winners))
	}
}

// A transaction that stays undecided compares a key, and so do others, within its keyspace and across two.
func (g *twoGroups) sharedFenceExcludesNobody() {
	g.execute(g.a, kv.Put{Key: fenceKey, Value: fenceValue})
	fenced := func(key string) kv.Txn {
		return kv.Txn{Compares: []kv.Compare{kv.ValueIs(fenceKey, fenceValue)}, Then: []kv.Op{kv.Put{Key: []byte(key)}}}
	}
	own, other := fenced("undecided"), putTxn("undecided")
	m := twophase.Manifest{Client: auth.NewSigner(g.cluster.Options.Key).Public(), Deadline: time.Now().UnixMilli() + twophase.Window - 1000,
		Parts: []twophase.Member{{Keyspace: g.nameIn(0), Digest: sha256.Sum256(own.Encode())}, {Keyspace: g.nameIn(1), Digest: sha256.Sum256(other.Encode())}}}
	g.execute(g.a, kv.Prepare{Manifest: m.Encode(), Part: own}, fenced("alone"))
	_, err := g.c.Transact(g.Context(), g.a.Part(fenced("across")), g.b.Part(then(kv.Put{Key: []byte("across")})))
	g.must(err)
	g.execute(g.b, kv.Prepare{Manifest: m.Encode(), Part: other}) // a waiter would have had it refused
	g.expect("undecided", g.b)
}

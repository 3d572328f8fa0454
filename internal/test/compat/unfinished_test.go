package compat

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

// awaitLocks waits until no group has a lock. The groups have one member each.
func (c *operated) awaitLocks() {
	c.t.Helper()
	s, err := c.conn.Directory(c.t.Context())
	check(c.t, err)
	testcluster.Await(c.t, func() error {
		ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
		defer cancel()
		for _, g := range s.LiveGroups() {
			id := g.Seats.Nodes[0]
			answer, err := c.conn.Ask(ctx, route.Node{ID: id, Node: s.Node(id).Node}, g.ID, &control.GetLocks{})
			if locks, ok := answer.(*control.Locks); !ok || len(locks.List) > 0 {
				return fmt.Errorf("group %d answers %+v, %v", g.ID, answer, err)
			}
		}
		return nil
	})
}

// finishWork requires that the transactions end by themselves, and that the operator can
// replace the target of the unfinished restore and continue the series.
func finishWork(c *operated) {
	t := c.t
	c.awaitLocks()
	bank := openBank(t, c.Dir)
	checkBank(t, bank, 30)
	equal(t, allPairs(t, c.Dir, "audit"), "backups=3", "transfer=30")
	equal(t, allPairs(t, c.Dir, "refunds"))
	equal(t, allPairs(t, c.Dir, "default"), "only/3=here")
	testcluster.NewCLI(t, c.tagma).Stdin("\nput transfer 40 --keyspace audit\nput refund 0 --keyspace refunds\nput account100 60\nput account399 140\n\n").
		Output("txn", "--table", "bank", "--dir", c.Dir, "--timeout", "1m")
	checkBank(t, bank, 40)

	c.run("restore", listSeries(t, c.Dir, "series", 3)[1], "--keyspace", "archive", "--as", "copy", "--yes", "--restore-access")
	checkBlobs(t, c.Dir, "archive")
	checkBlobs(t, c.Dir, "copy")
	output(t, "", c.tagma, "verify", c.continueSeries("series", 3))
	c.requireNoEvidence()
}

func checkBankBackup(c restoredBackup) {
	equal(c.t, allPairs(c.t, c.Dir, "default"), fmt.Sprintf("only/%d=here", c.number))
	equal(c.t, allPairs(c.t, c.Dir, "audit"), fmt.Sprint("backups=", c.number))
	checkBank(c.t, openBank(c.t, c.Dir), 0)
	checkBlobs(c.t, c.Dir, "archive")
}

// checkOpenTransaction requires that the nodes finish the transfer by themselves. The table had split before it.
func checkOpenTransaction(c *operated) {
	const accounts = 40
	t, bank, balances := c.t, openBank(c.t, c.Dir), map[string]int{}
	for i := range accounts {
		key := fmt.Append(nil, "account", i)
		pair, _, err := bank.Get(t.Context(), key)
		check(t, err)
		balances[string(pair.Value)]++
		_, _, err = bank.Put(t.Context(), kv.Put{Key: key}) // no lock is left, and every shard takes writes
		check(t, err)
	}
	if want := map[string]int{"100": accounts - 2, "70": 1, "130": 1}; !maps.Equal(balances, want) {
		t.Errorf("the accounts by balance are %v, want %v", balances, want)
	}
	shards := must(bank.Shards(t.Context()))
	if len(shards) == 0 || slices.ContainsFunc(shards, func(s client.TableShard) bool { return !strings.Contains(s.Place, "/") }) {
		t.Errorf("the shards are %v", shards)
	}
	r := must(client.VerifyReceipt(genesisOf(Unpack(t, OpenTransaction)), must(os.ReadFile(filepath.Join(c.Dir, "receipt.json"))), nil))
	if r.Table == nil || r.Table.Name != "bank" || !strings.Contains(r.Table.Shard, "/") || len(r.Reply.KVs) != 1 || string(r.Reply.KVs[0].Value) != "100" {
		t.Errorf("the receipt proves %+v in the table %+v", r.Reply, r.Table)
	}
}

func openBank(t *testing.T, dir string) *client.Table {
	t.Helper()
	table, err := connect(t, dir, "default").Table(t.Context(), "bank")
	check(t, err)
	return table
}

// checkBank requires a balance of 100 everywhere, apart from what the first account has paid the last.
func checkBank(t *testing.T, bank *client.Table, paid int) {
	t.Helper()
	changes := map[int]int{100: -paid, 399: paid}
	var got, want []string
	for i := 100; i < 400; i++ {
		want = append(want, fmt.Sprintf("account%d=%d", i, 100+changes[i]))
	}
	all, _, err := bank.Range(t.Context(), kv.Range{Interval: everything})
	check(t, err)
	for _, p := range all.KVs {
		routed, _, err := bank.Get(t.Context(), p.Key) // the key is in the shard that its route selects
		check(t, err)
		got = append(got, fmt.Sprintf("%s=%s", p.Key, routed.Value))
	}
	equal(t, got, want...)
}

func checkBlobs(t *testing.T, dir, keyspace string) {
	t.Helper()
	zeros := strings.Repeat("0", 199_999)
	if got := allPairs(t, dir, keyspace); !slices.Equal(got, []string{"blob1=" + zeros + "1", "blob2=" + zeros + "2", "blob3=" + zeros + "3"}) {
		t.Errorf("keyspace %s does not have the three blobs; its keys and values begin with %.20q", keyspace, got)
	}
}

func allPairs(t *testing.T, dir, keyspace string) []string {
	t.Helper()
	return pairs(t, connect(t, dir, keyspace), kv.Range{Interval: everything})
}

package protocol3

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// The fixture's table has so many accounts, with a balance of 100 each before the open transfer.
const accounts = 40

// addresses are those of the fixture's nodes. They lie outside testport's range and the ephemeral one.
var addresses = []string{"127.0.0.1:21520", "127.0.0.1:21521"}

func account(i int) []byte { return fmt.Append(nil, "account", i) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// takeAddresses makes concurrent runs take turns, by binding the first port for UDP.
func takeAddresses(t *testing.T) {
	testcluster.Await(t, func() error {
		lock, err := net.ListenPacket("udp", addresses[0])
		if err == nil {
			t.Cleanup(func() { check(t, lock.Close()) })
		}
		return err
	})
}

func startNode(t *testing.T, dir string, id int) (stop func()) {
	n, err := node.Start(node.Options{Dir: launch.NodeDir(dir, id)})
	check(t, err)
	stop = sync.OnceFunc(func() {
		if n.Stop(); n.Wait() != nil {
			t.Errorf("node %d: %v", id, n.Wait())
		}
	})
	t.Cleanup(stop)
	return stop
}

// TestFixture opens what TestRecordFixture wrote. Its nodes must finish the transfer by themselves.
func TestFixture(t *testing.T) {
	t.Parallel()
	takeAddresses(t)
	dir := compat.Unpack(t, compat.OpenTransaction)
	for id := range addresses {
		startNode(t, dir, id)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	table, err := testcluster.Connect(t, client.Options{Dir: dir}).Table(ctx, "bank")
	check(t, err)
	balances := map[string]int{}
	for i := range accounts {
		pair, _, err := table.Get(ctx, account(i))
		check(t, err)
		balances[string(pair.Value)]++
	}
	if want := map[string]int{"100": accounts - 2, "70": 1, "130": 1}; !maps.Equal(balances, want) {
		t.Errorf("the accounts by balance are %v, want %v", balances, want)
	}
	all, _, err := table.Range(ctx, kv.Range{Interval: kv.Prefix([]byte("account"))})
	if check(t, err); len(all.KVs) != accounts {
		t.Errorf("a scan finds %d accounts, want %d", len(all.KVs), accounts)
	}
	for _, pair := range all.KVs { // no lock is left, and every shard takes writes
		_, _, err := table.Put(ctx, kv.Put{Key: pair.Key})
		check(t, err)
	}
	shards, err := table.Shards(ctx)
	if check(t, err); !allHaveSplit(shards) {
		t.Errorf("the shards are %v", shards)
	}
	checkReceipt(t, dir)
}

func allHaveSplit(shards []client.TableShard) bool {
	for _, s := range shards {
		if !strings.Contains(s.Place, "/") {
			return false
		}
	}
	return len(shards) > 0
}

func checkReceipt(t *testing.T, dir string) {
	genesis, err := client.ReadGenesis(filepath.Join(dir, "client", client.GenesisFile))
	check(t, err)
	text, err := os.ReadFile(filepath.Join(dir, "receipt.json"))
	check(t, err)
	r, err := client.VerifyReceipt(genesis, text, nil)
	check(t, err)
	if r.Table == nil || r.Table.Name != "bank" || !strings.Contains(r.Table.Shard, "/") ||
		len(r.Reply.KVs) != 1 || fmt.Sprintf("%s=%s", r.Reply.KVs[0].Key, r.Reply.KVs[0].Value) != "account0=100" {
		t.Errorf("the receipt proves %+v in the table %+v", r.Reply, r.Table)
	}
}

//go:build scaleout

package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
)

const tableProgram = "internal/test/compat/testdata/tableprogram"

// TestUpgradeOfAFixedTable checks a fixture's table, cursor and receipt, and a program built with each client:
// before `table upgrade`, after it, and after the shards have split.
func TestUpgradeOfAFixedTable(t *testing.T) {
	released, rebuilt := NewestRelease.Program(t, tableProgram), testcluster.Program(t, tableProgram)
	c := migrated(t, GroupsClean)
	output(t, c.Dir, c.tagma, "status", "--wait", "--dir", "operator-1", "--timeout", "1m") // so that it follows, and can sign
	cursor, err := os.ReadFile(filepath.Join(c.Dir, "cursor"))
	check(t, err)
	args := []string{c.Dir, strings.TrimSpace(string(cursor))}
	receipt := filepath.Join(t.TempDir(), "receipt.json")
	output(t, "", NewestRelease.Binary(t), "get", "user10/total", "--table", "orders", "--verified", "--receipt", receipt, "--dir", c.Dir, "--timeout", "1m")
	open := openOrders(t, c.Dir)
	works := func(programs ...string) {
		t.Helper()
		_, _, err := open.Delete(t.Context(), kv.DeleteRange{Interval: kv.Key([]byte("note/4"))}) // checkCursor has put it
		check(t, err)
		checkGroupContents(t, c.Dir, "")
		checkCursor(t, c.Dir)
		storedAs(GroupsClean).verifyReceipt(t, c.Dir, "client")
		output(t, c.Dir, c.tagma, "receipt", "verify", receipt, "--genesis", "client/genesis.json")
		for _, program := range programs {
			equal(t, strings.Split(output(t, "", program, args...), "\n"), "resumed at note/2", "40 users in 4 shards", "true book book true", "false", "")
		}
	}
	works(released, rebuilt)
	c.run("table", "upgrade", "orders")
	works(released, rebuilt)

	for i := range 64 { // their history stays
		key := fmt.Append(nil, "ballast", i)
		_, _, err := open.Put(t.Context(), kv.Put{Key: key, Value: make([]byte, 8<<10)})
		check(t, err)
	}
	_, _, err = open.Delete(t.Context(), kv.DeleteRange{Interval: kv.Prefix([]byte("ballast"))})
	check(t, err)
	c.govern("config", "set", "shard-bytes", "48KiB")
	c.govern("config", "set", "rebalance", "on")
	observer := openOrders(t, c.Dir)
	testcluster.Await(t, func() error {
		shards, err := observer.Shards(t.Context())
		for _, s := range shards {
			if !strings.Contains(s.Place, "/") {
				return fmt.Errorf("the shards are %v", shards)
			}
		}
		return err
	})
	works(released, rebuilt)
}

package restore_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
	"github.com/tagma-db/tagma/node/internal/restore"
)

func TestUnstagedRestoreDeletesTheChildrenOfALateSplit(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	for _, cancel := range []bool{false, true} {
		t.Run(fmt.Sprint("cancel=", cancel), func(t *testing.T) {
			t.Parallel()
			splitDuringRestore(t, cancel)
		})
	}
}

func splitDuringRestore(t *testing.T, cancel bool) {
	must := func(err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	g := testcluster.Genesis(1)
	g.Protocol = protocol.V3
	c, ctx := testcluster.Start(t, g, node.Options{}), t.Context()
	table, err := testcluster.Connect(t, c.Options).CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}})
	must(err)
	put := func(key, value string) {
		_, _, err := table.Put(ctx, kv.Put{Key: []byte(key), Value: []byte(value)})
		must(err)
	}
	put("k", "saved")
	operator := client.Options{Dir: filepath.Join(c.Dir, "operator"), Timeout: testenv.Patience()}
	r := restore.KeyspaceRestore{Backup: filepath.Join(t.TempDir(), "backup"), Keyspace: "default", Table: "t", Replace: true}
	_, err = node.BackupCluster(ctx, operator, r.Backup, nil)
	must(err)
	for i := range 32 {
		put(fmt.Sprint(i), strings.Repeat("v", 1000))
	}

	first, interrupt := context.WithCancel(ctx)
	defer interrupt()
	r.Progress = func(_, _ int64) { interrupt() } // only the home is hidden by then
	if _, err = restore.Run(first, operator, r); !client.Unknown(err) {
		t.Fatalf("the interrupted restore: %v", err)
	}
	conn := testcluster.Admin(t, operator)
	c.Submit(conn, &directory.Configure{Name: "shard-bytes", Value: "24KiB"})
	children := func() (count int) {
		all, err := conn.AllKeyspaces(ctx)
		must(err)
		for _, k := range all {
			if strings.Contains(k.Name, ".") && !k.Deleting {
				count++
			}
		}
		return count
	}
	testcluster.Until(t, "a split", func() bool { return children() > 0 })
	put("k", "in a child")

	r.Progress, r.Cancel = nil, cancel
	_, err = restore.Run(ctx, operator, r)
	if must(err); children() > 0 {
		t.Error("the children still serve")
	}
	if pair, _, err := table.Get(ctx, []byte("k")); cancel && err == nil || !cancel && string(pair.Value) != "saved" {
		t.Errorf("a client that knows the children reads %q: %v", pair.Value, err)
	}
}

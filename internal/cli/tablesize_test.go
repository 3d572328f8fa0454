//go:build unix

package cli

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/internal/tool/health"
)

// TestSizeOfASplitTable requires one size and one number of shards from all tools.
// Describe must find them also when the groups that store nothing of the table are down.
func TestSizeOfASplitTable(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t, "--nodes", "8", "--group-size", "4")
	c.ok("", "table", "create", "t", "--shards", "1")
	for _, k := range reportOf[keyspaceList](c, "keyspace", "ls").Keyspaces {
		if k.Group != 0 {
			c.ok("", "keyspace", "move", k.Name, "0", "--wait")
		}
	}
	var records strings.Builder
	for i := range 200 {
		fmt.Fprintf(&records, `{"key":"k%d","value":"%0500d"}`+"\n", i, i)
	}
	c.ok(records.String(), "load", "-", "--table", "t")
	c.ok("", "config", "set", "shard-bytes", "48KiB")
	console := c.startConsole(c.dir)
	describe := func() tableReport { return reportOf[tableReport](c, "table", "describe", "t") }
	testcluster.Await(t, func() error {
		size, listed, shown := describe().TableSize, reportOf[keyspaceList](c, "keyspace", "ls").Tables[0], c.consoleReport(console, "/api/tables").Tables[0]
		if size.Shards < 3 {
			return errors.New("the table has not split on two levels")
		}
		if !size.Whole || size.Bytes != listed.Bytes || size.Bytes != shown.Bytes || int64(size.Shards) != shown.Shards {
			return fmt.Errorf("describe has %+v, keyspace ls %+v, and the console %+v", size, listed, shown)
		}
		return nil
	})

	staying := describe().Placement[0].Nodes
	for id := range 8 {
		if !slices.Contains(staying, id) {
			c.must(testcluster.KillNode(filepath.Join(c.dir, fmt.Sprint("node-", id))))
		}
	}
	if size := describe().TableSize; !size.Whole {
		t.Errorf("without the other groups, the size is %+v", size)
	}
	if list := reportOf[tableList](c, "table", "ls", "--timeout", "3s"); !list.Details[0].Whole || len(list.Unavailable) == 0 {
		t.Errorf("without the other groups, table ls has %+v", list)
	}
}

func TestHiddenKeyspacesAreNoPartOfATablesSize(t *testing.T) {
	list := keyspaceList{Keyspaces: []keyspaceEntry{
		{Name: "shop/tables/t/", Bytes: 100}, {Name: "shop/tables/t/abcdefghijkl-0", Bytes: 200}, {Name: "shop/tables/t/bcdefghijklm-0", Bytes: 4096, Deleting: true},
	}}
	if text := list.fold(false, health.Sources{}).String(); !strings.Contains(text, "\nt\tshop\t0\t300 B, and ") {
		t.Errorf("got %q", text)
	}
}

func TestNoticeOfAClaimStaysText(t *testing.T) {
	var printed strings.Builder
	claim := health.Claim{Node: 2, Group: 1, Pair: health.Pair{Keyspace: hostileKeyspace, Rate: health.Rate{Load: 9000}}}
	a := &app{err: &printed}
	a.noticeMissingLoad(&directory.Snapshot{Policy: &directory.Policy{}}, health.Sources{Claims: []health.Claim{claim}})
	const want = `node 2 claims a load of 9000/s from key 0000000000000000 on keyspace "evil\x1b[2J\n\t\u202e<b>", which group 1 does not confirm; see `
	if !strings.HasPrefix(printed.String(), want) {
		t.Errorf("got %q", printed.String())
	}
}

//go:build unix

package cli

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

func TestTableThatIsFullOfHistory(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := startTableCluster(t)
	c.ok("", "config", "set", "keyspace-quota", "256KiB")
	c.ok("", "table", "create", "t", "--shards", "1")
	table, err := c.client.Table(t.Context(), "t")
	c.must(err)
	put := func() error {
		_, _, err := table.Put(t.Context(), kv.Put{Key: []byte("k"), Value: make([]byte, 20<<10)})
		return err
	}
	fill := func() { testcluster.Until(t, "the quota", func() bool { return put() != nil }) }
	const cure = "tagma table compact t --keep 0 --keyspace=default"

	fill()
	c.expect("", "put k v --table t", exitFailed, cure)
	c.expect("key,value\nk,v\n", "load - --table t", exitFailed, cure)
	if a := c.runWith(longTimeout, "", "doctor"); a.code != exitBad || strings.Count(a.out, cure) != 1 {
		t.Errorf("doctor: %+v", a)
	}
	if a := c.runWith(longTimeout, "", "table", "compact", "t"); !strings.Contains(a.errors, "--keep 0") {
		t.Errorf("table compact: %+v", a)
	}
	c.ok("", strings.Fields(cure)[1:]...)
	testcluster.Await(t, put)

	fill()
	c.ok("", "config", "set", "table-history", "1s")
	testcluster.Await(t, put)
}

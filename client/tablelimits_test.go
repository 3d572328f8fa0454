package client_test

import (
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// A load sizes its transactions by these limits. The shards of a fixed table are ordinary keyspaces.
func TestTableReportsTheLimitsOfItsShards(t *testing.T) {
	t.Parallel()
	c := testcluster.Connect(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}).Options)
	for name, want := range map[string]kv.Limits{"growing": {TxnOps: 5120, OpBytes: 3200 << 10}, "fixed": {TxnOps: 128, OpBytes: 1536 << 10}} {
		table, err := c.CreateTable(t.Context(), name, client.TableOptions{TableLayout: client.TableLayout{Shards: 1}, Fixed: name == "fixed"})
		if err != nil {
			t.Fatal(err)
		}
		want.Protocol = client.NewestProtocol()
		if got, err := table.Limits(t.Context()); err != nil || got != want {
			t.Errorf("a %s table has the limits %+v, want %+v: %v", name, got, want, err)
		}
	}
}

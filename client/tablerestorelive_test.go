package client_test

import (
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

func TestVerifiedReadAfterARestoreOfAFixedTable(t *testing.T) {
	t.Parallel()
	g, ctx, key := testcluster.Genesis(1), t.Context(), []byte("k")
	c := testcluster.Connect(t, testcluster.Start(t, g, node.Options{}).Options)
	table, err := c.CreateTable(ctx, "t", client.TableOptions{TableLayout: client.TableLayout{Shards: 1}, Fixed: true})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := table.Put(ctx, kv.Put{Key: key}); err != nil {
		t.Fatal(err)
	}
	client.AssumeUpgrade(table)
	route, err := table.Route(kv.Interval{Key: key})
	if err != nil {
		t.Fatal(err)
	}
	if _, found, v, err := route.GetVerified(ctx, key, client.VerifyOptions{}); !found {
		t.Errorf("the key is not found, with %+v: %v", v, err)
	}
}

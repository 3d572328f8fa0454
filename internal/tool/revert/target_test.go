package revert

import (
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
)

func TestKeyOfAnItemListsItsAttributesInOneOrder(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, 1, nil), aKeyspace)
	w.scope.Table, w.store = "orders", store.New(w.client, w.scope.Keyspace, store.Options{})
	w.must(w.store.Create(t.Context(), &schema.Table{Name: w.scope.Table, Key: schema.Key{
		Partition: []schema.Attribute{{Name: "user", Type: attr.TypeString}}, Sort: []schema.Attribute{{Name: "id", Type: attr.TypeString}}}}))
	var err error
	w.table, err = w.client.Table(t.Context(), w.scope.Table)
	w.must(err)
	items, err := openItems(t.Context(), w.target())
	w.must(err)
	item := attr.Map{"user": attr.String("ann"), "id": attr.String("1"), "v": attr.String("good")}
	key, err := items.table.Schema.RowOfItem(item)
	w.must(err)
	set := func(*schema.Table, attr.Map) (attr.Map, error) { return item, nil }
	_, err = items.store.Write(t.Context(), store.Change{Ref: store.Ref{Table: items.table, Row: key}, Apply: set})
	w.must(err)
	row, _, err := w.table.Get(t.Context(), key)
	w.must(err)
	for range 100 { // the order of a map is random
		if got := string(items.name(row.Key)); got != `{"id":{"S":"1"},"user":{"S":"ann"}}` {
			t.Fatalf("the key is %s", got)
		}
	}
}

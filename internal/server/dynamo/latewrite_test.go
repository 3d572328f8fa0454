package dynamo_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo/attr"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/bubble"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

// onCommit has the gateway call do once, when its next write has read its items.
func (g *gateway) onCommit(do func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pause = atFirstCommit(do)
}

func atFirstCommit(do func()) func(store.Step) {
	once := sync.OnceFunc(do)
	return func(step store.Step) {
		if step == store.BeforeCommit {
			once()
		}
	}
}

// importItem writes an item as tagma load does.
func (w *world) importItem(s *store.Store, id string) error {
	table, err := s.Present(w.Context(), "items")
	w.must(err)
	item := attr.Map{"id": attr.String(id)}
	row, err := table.Schema.RowOfItem(item)
	w.must(err)
	put := func(*schema.Table, attr.Map) (attr.Map, error) { return item, nil }
	return s.Load(w.Context(), []store.Change{{Ref: store.Ref{Table: table, Row: row}, Apply: put}})
}

// creations are the requests that create the item with an ID.
var creations = map[string]string{
	"PutItem":            `{"TableName": "items", "Item": {"id": {"S": %q}}}`,
	"UpdateItem":         `{"TableName": "items", "Key": {"id": {"S": %q}}, "UpdateExpression": "SET n = :n", "ExpressionAttributeValues": {":n": {"N": "1"}}}`,
	"BatchWriteItem":     `{"RequestItems": {"items": [{"PutRequest": {"Item": {"id": {"S": %q}}}}]}}`,
	"TransactWriteItems": `{"TransactItems": [{"Put": {"TableName": "items", "Item": {"id": {"S": %q}}}}]}`,
}

// The network holds each commit back until its caller has given up, and another gateway has put and deleted the item.
func TestLateWriteDoesNotBringBackADeletedItem(t *testing.T) {
	bubble.Run(t, func(t *testing.T, network *bubble.Network) {
		genesis := testcluster.Genesis(1)
		genesis.Clients = make([]string, 2)
		cluster, _ := bubble.Create(t, network, genesis)
		cluster.Start(0, node.Options{})
		w, o, host := newWorld(t, cluster), cluster.Options, network.NewHost()
		o.Key, o.Timeout = cluster.Key("client-1"), time.Second
		host.Own(o.Key)
		direct, stalled := w.gateway(), w.gatewayFor(o)
		direct.create(1, false)
		stalled.put("first", "red")

		var repair func()
		stall := func() { repair = network.Impair(host, nil, bubble.Path{Cut: true}) }
		overtake := func(id string) {
			direct.put(id, "red")
			direct.do("DeleteItem", `{"TableName": "items", "Key": {"id": {"S": %q}}}`, id)
			repair()
			bubble.Advance(time.Second)
			if item := direct.get(id); item != nil {
				t.Errorf("a late %s has brought the item back", id)
			}
		}
		for operation, body := range creations {
			stalled.onCommit(stall)
			a := stalled.send(stalled.request(operation, fmt.Sprintf(body, operation), time.Now()))
			if a.Status != http.StatusInternalServerError {
				t.Fatalf("the stalled %s got %s", operation, a.Raw)
			}
			overtake(operation)
		}
		importer := store.New(testcluster.Connect(t, o), w.keyspace, store.Options{})
		w.must(w.importItem(importer, "second"))
		importer.Pause = atFirstCommit(stall)
		if err := w.importItem(importer, "import"); !client.Unknown(err) {
			t.Fatalf("the stalled import got %v", err)
		}
		overtake("import")
	})
}

// A compaction takes away the history that would prove the item unchanged.
func TestNewItemIsWrittenAcrossACompaction(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, g *gateway) {
		other := g.gateway()
		g.create(1, false)
		compact := func() {
			other.put("other", "red")
			g.must(g.table().Compact(t.Context(), 0))
		}
		for operation, body := range creations {
			g.onCommit(compact)
			if a := g.send(g.request(operation, fmt.Sprintf(body, operation), time.Now())); a.Code != "" || g.get(operation) == nil {
				t.Errorf("%s got %s", operation, a.Raw)
			}
		}
		g.must(g.importItem(store.New(g.client, g.keyspace, store.Options{Pause: atFirstCommit(compact)}), "import"))
		if g.get("import") == nil {
			t.Error("the imported item is missing")
		}
	})
}

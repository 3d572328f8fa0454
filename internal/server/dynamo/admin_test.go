package dynamo_test

import (
	"crypto/ed25519"
	"errors"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// writer returns the options of a new key that has write in the world's keyspace.
func (w *world) writer() client.Options {
	_, key, err := ed25519.GenerateKey(nil)
	w.must(err)
	x := directory.Client{Key: auth.NewSigner(key).Public(), Grants: []directory.Grant{{Keyspaces: w.keyspace, Right: machine.RightWrite}}}
	w.cluster.Submit(testcluster.Admin(w, w.cluster.Options), &directory.PutClient{Client: x})
	return client.Options{Genesis: w.cluster.Genesis, Key: key}
}

func (w *world) waiting() []store.WaitingTable {
	w.Helper()
	tables, err := store.New(w.client, w.keyspace, store.Options{}).Waiting(w.Context())
	w.must(err)
	return tables
}

func TestWriteCreatesATableAndExpiresItemsButChangesNoDefinition(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	key := w.writer()
	owner, writer := w.gateway(), w.gatewayFor(key)
	const denied = "AccessDeniedException"
	writer.expect(denied, "CreateTable", `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}], "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "KEYS_ONLY"}}`)
	if _, err := w.client.Table(t.Context(), "items"); !errors.Is(err, client.ErrNoTable) {
		t.Fatalf("a refused creation has left a table: %v", err)
	}
	writer.define(false)
	writer.put("live", "red")
	writer.expect(denied, "UpdateTimeToLive", enableTTL)
	writer.expect(denied, "DeleteTable", `{"TableName": "items"}`)
	if err := testcluster.Connect(t, key).Keyspace(w.keyspace).DeleteTable(t.Context(), "items"); !errors.Is(err, client.ErrDenied) || client.Unknown(err) {
		t.Errorf("the deletion of the table: %v", err)
	}

	owner.do("UpdateTimeToLive", enableTTL)
	owner.addIndex()
	writer.putExpired("expired")
	writer.maintain()
	testcluster.Until(t, "the item has expired", func() bool { return len(w.rows("i")) == 1 })
	if rows, waiting := w.rows("windex"), w.waiting(); len(rows) > 0 || len(waiting) != 1 || waiting[0].Name != "items" {
		t.Errorf("the task for indexes has the rows %v, and %v wait", rows, waiting)
	}
	owner.maintain()
	w.awaitSettled()
	if entries, waiting := w.checkEntries(), w.waiting(); entries != 1 || len(waiting) > 0 {
		t.Errorf("%d entries, and %v wait", entries, waiting)
	}
}

// The replicas recognise a schema by its first bytes.
func TestReplicasProtectTheSchemaOfATableThatIsNotOrdered(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	w.gateway().createHashed(2, false)
	rows, err := testcluster.Connect(t, w.writer()).Keyspace(w.keyspace).Table(t.Context(), "items")
	w.must(err)
	if _, _, err := rows.Raw().Put(t.Context(), kv.Put{Key: schema.Row}); !errors.Is(err, kv.CodeNoRight) {
		t.Errorf("got %v", err)
	}
}

func TestPermanentTableIsNotMarkedForDeletion(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, map[string]string{directory.PermanentName: "d*"}))
	g := w.gateway()
	g.define(true)
	g.put("a", "red")
	g.expect("ValidationException", "DeleteTable", `{"TableName": "items"}`)
	if ids := idsOf(g.pages("Query", redItems)); !slices.Equal(ids, []string{"a"}) {
		t.Errorf("the table has %q", ids)
	}
}

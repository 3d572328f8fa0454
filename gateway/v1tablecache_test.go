package gateway

import (
	"net/http"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node"
)

// tableCalls has a request of each kind for the table t, with its body. The table must have the key k.
var tableCalls = map[string]string{
	"GET /v1/keys/k?table=t":            "",
	"PUT /v1/keys/k?table=t":            "v",
	"PUT /v1/keys/e?table=t&ttl=600":    "v",
	"DELETE /v1/keys/d?table=t":         "",
	"GET /v1/history/k?table=t":         "",
	"GET /v1/range?table=t":             "",
	"DELETE /v1/range?table=t&prefix=d": "",
	"POST /v1/txn?table=t":              `{"then":[{"key":"a","value":"v"},{"key":"b","value":"v"}]}`,
	"POST /v1/txn":                      `{"then":[{"key":"k","table":"t"}]}`,
	"POST /v1/batch?table=t":            batchBody(`{"key":"a","value":"v"}`, `{"key":"k"}`),
}

func readsOf(c *client.Client) uint64 {
	agreed, ordered := c.Reads()
	return agreed + ordered
}

func TestCallOfATableDoesNotReadItsDescriptor(t *testing.T) {
	t.Parallel()
	c := testcluster.Connect(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}).Options)
	createTable(t, c, "t")
	a, home := serveAPI(t, c), c.Keyspace("default/tables/t/")
	a.expect("PUT /v1/keys/k?table=t", "v", http.StatusOK)
	for request, body := range tableCalls {
		a.expect(request, body, http.StatusOK) // the first of a kind may read the limits
		before := readsOf(home)
		a.expect(request, body, http.StatusOK)
		if reads := readsOf(home) - before; reads > 0 {
			t.Errorf("%s reads the table's home %d times", request, reads)
		}
	}
}

func TestCallsFollowATableThatIsReplaced(t *testing.T) {
	t.Parallel()
	c := testcluster.Connect(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}).Options)
	table, a := createTable(t, c, "t"), serveAPI(t, c)
	for request, body := range tableCalls {
		a.expect("GET /v1/range?table=t", "", http.StatusOK)
		must(t, table.Drop(t.Context()))
		table = createTable(t, c, "t")
		_, _, err := table.Put(t.Context(), kv.Put{Key: []byte("k")})
		must(t, err)
		if answer := a.expect(request, body, http.StatusOK); strings.Contains(answer.body, "error") {
			t.Errorf("%s: %s", request, answer.body)
		}
		if request == "PUT /v1/keys/k?table=t" {
			a.expect("GET /v1/keys/k?table=t", "", http.StatusOK, body)
		}
	}

	a.table = "t"
	must(t, table.Drop(t.Context()))
	items, err := c.ControlPlane().CreateOrdered(t.Context(), "t", 1)
	must(t, err)
	a.expect("PUT /v1/keys/k", "v", http.StatusBadRequest, "is a DynamoDB table")
	must(t, items.Drop(t.Context()))
	table = createTable(t, c, "t")
	a.expect("PUT /v1/keys/k", "v", http.StatusOK)
	must(t, table.Drop(t.Context()))
	a.expect("POST /v1/batch", batchBody(`{"key":"k"}`), http.StatusNotFound, "does not exist")
}

// The table stays in the cache while it gets authentication, and loses that again.
func TestCachedTableFollowsTheKeyspacesAuthentication(t *testing.T) {
	t.Parallel()
	c := delegateOf(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}))
	table, a := createTable(t, c, "t"), serveAPI(t, c)
	a.expect("PUT /v1/keys/ann?table=t", "v", http.StatusOK)
	restrict(t, table)
	restrict(t, c)
	table, err := c.LoginTable(t.Context(), "t", kv.Root, "secret")
	must(t, err)
	_, err = table.Execute(t.Context(), kv.Access{Do: kv.AccessDisable})
	must(t, err)
	a.as("ann").expect("GET /v1/keys/ann?table=t", "", http.StatusForbidden, "only a user with the role root")
	a.expect("GET /v1/keys/ann?table=t", "", http.StatusBadRequest, "no user is named")
}

package gateway

import (
	"net/http"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

func TestHTTPAPIRefusesWritesToADynamoDBTable(t *testing.T) {
	t.Parallel()
	c := testcluster.Connect(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}).Options)
	_, err := c.ControlPlane().CreateOrdered(t.Context(), "items", 2)
	must(t, err)
	a := serveAPI(t, c)
	a.table = "items"
	const refusal = "is a DynamoDB table"
	a.expect("PUT /v1/keys/k", "v", http.StatusBadRequest, refusal)
	a.expect("DELETE /v1/keys/k", "", http.StatusBadRequest, refusal)
	a.expect("POST /v1/txn", `{"then": [{"key": "a", "value": "1"}, {"key": "b", "value": "1"}]}`, http.StatusBadRequest, refusal)
	a.expect("DELETE /v1/range?prefix=i", "", http.StatusBadRequest, refusal)
	a.expect("POST /v1/batch", `{"ops": [{"key": "a", "value": "1"}]}`, http.StatusOK, refusal)
	a.expect("GET /v1/keys/k", "", http.StatusNotFound)
}

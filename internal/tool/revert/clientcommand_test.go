package revert

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

// addKey registers a client key that may write to the world's keyspace, and returns its directory.
func (c command) addKey(name string) string {
	dir := filepath.Join(c.TempDir(), name)
	c.cli.Output("client", "add", "--out", dir, "--name", name, "--grant", c.scope.Keyspace+"=write")
	return dir
}

// follow runs the command that an output has advised.
func (c command) follow(output string, code int, says string) {
	c.Helper()
	_, next, _ := strings.Cut(output, "\n  tagma ")
	next, _, _ = strings.Cut(next, "\n")
	c.cli.Expect(code, says, strings.Fields(next)...)
}

func TestCommandFindsItsClient(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newWorld(t, startCluster(t, 1, nil), aKeyspace).command(testcluster.Tagma(t))
	first := c.addKey("job")
	c.write(values{"first": "good", "second": "good"})
	at := c.mark()
	revert := "revert --at " + at.Format(time.RFC3339)
	c.expectExit(0, "", "put first bad --dir "+first)
	c.expectExit(2, "the client's name is empty", revert+" --yes --client=")
	c.expectExit(2, "the user's name is empty", revert+" --yes --client job --by-user=")
	c.expectExit(2, "--by-user needs --client", revert+" --yes --by-user ann")
	c.expectExit(1, "no client key is known", revert+" --yes --client jog")
	c.expectExit(1, "no change of", revert+" --yes --client "+badKey.String())
	c.expectExit(0, "is not revoked", revert+" --client job")

	c.save(at)
	c.expectExit(1, "is unfinished", revert+" --yes --client job")
	c.expectExit(0, "cancelled the revert", "revert --cancel")
	c.expect(values{"first": "bad", "second": "good"})

	c.cli.Output("client", "revoke", "job")
	preview := c.expectExit(0, "would put: 1, delete: 0, leave: 0", revert+" --client job")
	c.expectExit(0, "", "put second newer --dir "+c.addKey("job"))
	c.expectExit(1, "several keys have had the name", revert+" --yes --client job")
	c.follow(preview, 0, `only the changes of client "job"`)
	c.expect(values{"first": "good", "second": "newer"})
}

func TestCommandUndoesOneUserOfAClient(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	c := newWorld(t, startCluster(t, 1, nil), aKeyspace).command(testcluster.Tagma(t))
	c.write(values{"a": "good", "b": "good"})
	key := kv.WriterKey(c.client.ControlPlane().Key())
	revert := fmt.Sprintf("revert --user root --at %s --client %s --by-user ", c.mark().Format(time.RFC3339), key)
	c.cli = c.cli.Stdin("a long password\n")
	for _, words := range []string{"user add root", "user grant-role root root", "user add ann", "user grant-role ann root", "auth enable",
		"user login root", "user login ann"} {
		c.expectExit(0, "", words)
	}
	c.expectExit(0, "", "put a bad --user ann")
	c.expectExit(0, "", "put b newer --user root")
	c.expectExit(1, `as user "anne"`, revert+"anne --yes")
	c.follow(c.expectExit(0, `put    "a"`, revert+"ann"), 0, "keys put: 1, deleted: 0, left: 0")
	c.expectExit(0, "good", "get a --user root")
	c.expectExit(0, "newer", "get b --user root")
}

// shop is a client key's gateway to the DynamoDB table orders, which has an index on v.
type shop struct{ testcluster.DynamoDB }

func (s shop) call(operation, body string, args ...any) ([]byte, error) {
	status, answer, err := s.Call(operation, fmt.Sprintf(`{"TableName": "orders", `+body+`}`, args...))
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s: %s", operation, answer)
	}
	return answer, err
}

func (s shop) put(id, v string) error {
	_, err := s.call("PutItem", `"Item": {"id": {"S": %q}, "v": {"S": %q}}`, id, v)
	return err
}

// sell stores an order, and counts it in the stock.
func (s shop) sell(order int64) error {
	status, answer, err := s.Call("TransactWriteItems", fmt.Sprintf(`{"TransactItems": [
		{"Put": {"TableName": "orders", "Item": {"id": {"S": "order%d"}, "v": {"S": "sold"}}}},
		{"Update": {"TableName": "orders", "Key": {"id": {"S": "stock"}}, "UpdateExpression": "ADD sold :n",
			"ExpressionAttributeValues": {":n": {"N": "1"}}}}]}`, order))
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("selling: %s", answer)
	}
	return err
}

// steal damages some items and the first order, and adds an attribute to the stock.
func (s shop) steal(c command) {
	for _, id := range []string{"changed", "new", "order0"} {
		c.must(s.put(id, "bad"))
	}
	_, err := s.call("DeleteItem", `"Key": {"id": {"S": "deleted"}}`)
	c.must(err)
	_, err = s.call("UpdateItem", `"Key": {"id": {"S": "stock"}}, "UpdateExpression": "SET note = :v", "ExpressionAttributeValues": {":v": {"S": "bad"}}`)
	c.must(err)
}

func TestStolenKeyIsRevertedBesideAServiceThatSells(t *testing.T) {
	testenv.FullTier(t)
	t.Parallel()
	w := newWorld(t, startCluster(t, 4, nil), aKeyspace)
	w.scope, w.client = Scope{Keyspace: "dynamodb", Table: "orders"}, w.client.Keyspace("dynamodb")
	c := w.command(testcluster.Tagma(t))
	service := shop{c.cli.DynamoDBGateway(filepath.Join(c.cluster.Dir, "client"))}
	_, err := service.call("CreateTable", `"BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}, {"AttributeName": "v", "AttributeType": "S"}],
		"GlobalSecondaryIndexes": [{"IndexName": "by-v", "KeySchema": [{"AttributeName": "v", "KeyType": "HASH"}], "Projection": {"ProjectionType": "ALL"}}]`)
	c.must(err)
	want := values{"changed": "good", "deleted": "good", "stock": "good"}
	for id, v := range want {
		c.must(service.put(id, v))
	}
	w.store = store.New(w.client, w.scope.Keyspace, store.Options{})
	w.table, err = w.client.Table(t.Context(), w.scope.Table)
	c.must(err)
	thief := shop{c.cli.DynamoDBGateway(c.addKey("thief"))}
	revert := "revert --client thief --at " + c.mark().Format(time.RFC3339)

	var sold atomic.Int64
	var closing atomic.Bool
	var selling sync.WaitGroup
	stop := func() { closing.Store(true); selling.Wait() }
	defer stop()
	selling.Go(func() {
		for ; !closing.Load(); sold.Add(1) {
			if err := service.sell(sold.Load()); err != nil {
				t.Error(err)
			}
		}
	})
	awaitSale := func() { // which has begun after the call
		before := sold.Load()
		testcluster.Until(t, "the service has sold", func() bool { return sold.Load() > before+1 })
	}
	awaitSale()
	thief.steal(c)
	c.cli.Output("client", "revoke", "thief")
	awaitSale()
	c.expectExit(0, "may be undone in part", revert)
	checkShopReport(t, c.expectExit(4, "", revert+" --yes -w json"))
	awaitSale()
	stop()

	for order := range sold.Load() {
		want[fmt.Sprint("order", order)] = "sold"
	}
	c.expect(want) // and the index
	stock, err := service.call("GetItem", `"Key": {"id": {"S": "stock"}}, "ConsistentRead": true`)
	if c.must(err); !strings.Contains(string(stock), fmt.Sprintf(`"sold":{"N":"%d"}`, sold.Load())) {
		t.Errorf("after %d orders, the stock is %s", sold.Load(), stock)
	}
}

func checkShopReport(t *testing.T, output string) {
	var report struct {
		Item struct{ ID struct{ S string } }
		Counts
		Reason     Reason
		ClientName string `json:"client_name"`
		Partial    bool
	}
	for text := range strings.Lines(output) { // the listed item, and then the summary
		if err := json.Unmarshal([]byte(text), &report); err != nil {
			t.Fatal(err)
		}
	}
	listsStock := report.Item.ID.S == "stock" && report.Reason == Overwritten && report.Partial
	if !listsStock || report.ClientName != "thief" || report.Counts != (Counts{Put: 3, Deleted: 1, Left: 1}) {
		t.Errorf("the revert reports\n%s", output)
	}
}

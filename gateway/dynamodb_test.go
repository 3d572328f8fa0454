package gateway_test

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

// serveDynamoDB returns a function that sends a signed request to a new gateway with a memory limit, and returns the answer.
func serveDynamoDB(t *testing.T, maxMemory int64) func(operation, body string) string {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := testcluster.Connect(t, testcluster.Start(t, testcluster.Genesis(4), node.Options{}).Options)
	g, err := gateway.New(gateway.Options{Client: c, MaxMemory: maxMemory})
	must(err)
	t.Cleanup(g.Close)
	d, err := g.NewDynamoDB(gateway.DynamoDBOptions{})
	must(err)
	if _, err := g.NewDynamoDB(gateway.DynamoDBOptions{}); err == nil {
		t.Error("a gateway has two servers, whose metrics collide")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	var serving sync.WaitGroup
	serving.Go(func() { _ = d.Serve(gateway.Listener{Listener: l}) })
	t.Cleanup(func() { d.Close(); serving.Wait() })
	var credentials aws.Credentials
	credentials.AccessKeyID, credentials.SecretAccessKey = gateway.DynamoDBCredentials(c)
	return func(operation, body string) string {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+l.Addr().String(), strings.NewReader(body))
		must(err)
		r.Header.Set("X-Amz-Target", "DynamoDB_20120810."+operation)
		r.Header.Set("Expect", "100-continue")
		sum := sha256.New()
		_, _ = io.CopyBuffer(sum, struct{ io.Reader }{strings.NewReader(body)}, make([]byte, 4096))
		must(v4.NewSigner().SignHTTP(t.Context(), credentials, r, fmt.Sprintf("%x", sum.Sum(nil)), "dynamodb", "eu-west-1", time.Now()))
		response, err := http.DefaultClient.Do(r)
		must(err)
		defer func() { _ = response.Body.Close() }()
		answer, err := io.ReadAll(response.Body)
		must(err)
		return string(answer)
	}
}

const createItems = `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
	"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}]}`

func TestDynamoDBChargesABatchWhatItTakes(t *testing.T) {
	send := serveDynamoDB(t, 256<<20)
	send("CreateTable", createItems)
	batch := func(numbers int) string {
		puts := make([]string, 25)
		for i := range puts {
			puts[i] = fmt.Sprintf(`{"PutRequest":{"Item":{"id":{"S":"%d"},"v":{"L":[%s{"N":"1"}]}}}}`, i, strings.Repeat(`{"N":"42"},`, numbers-1))
		}
		return send("BatchWriteItem", `{"RequestItems":{"items":[`+strings.Join(puts, ",")+`]}}`)
	}
	if answer := batch(12_000); !strings.Contains(answer, `"UnprocessedItems":{}`) {
		t.Errorf("a batch of 3.3 MB gets %.300s", answer)
	}
	if answer := batch(50_000); !strings.Contains(answer, "ValidationException") || !strings.Contains(answer, "--max-memory") {
		t.Errorf("a batch that can never fit gets %.300s", answer)
	}
}

func TestDynamoDBRefusesInputBeyondItsMemory(t *testing.T) {
	const limit = 64 << 20
	send := serveDynamoDB(t, limit)
	send("CreateTable", createItems)
	put := func(value string) string {
		return `{"TableName": "items", "Item": {"id": {"S": "a"}, "v": ` + value + `}}`
	}
	for name, c := range map[string]struct{ body, want string }{
		"beyond 16 MiB":       {put(`{"S": "` + strings.Repeat("x", 16<<20) + `"}`), "RequestEntityTooLarge"},
		"beyond the budget":   {put(`{"S": "` + strings.Repeat("x", 8<<20) + `"}`), "--max-memory"},
		"many small elements": {put(`{"L": [` + strings.Repeat("{},", 200_000) + `{}]}`), "--max-memory"},
		"too many elements":   {put(`{"L": [` + strings.Repeat("{},", 4<<20) + `{}]}`), "too many elements"},
		"deep nesting":        {put(strings.Repeat(`{"L": [`, 1<<20)), "nested too deeply"},
		"beyond an item":      {put(`{"S": "` + strings.Repeat("x", 1<<20) + `"}`), "Item size"},
		"the largest item":    {put(`{"S": "` + strings.Repeat("x", 399<<10) + `"}`), "{}"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		answer := send("PutItem", c.body)
		runtime.ReadMemStats(&after)
		if !strings.Contains(answer, c.want) {
			t.Errorf("%s: got %.300s, want %q", name, answer, c.want)
		} else if allocated := after.TotalAlloc - before.TotalAlloc; allocated > limit && c.want != "{}" { // a write also allocates in the nodes
			t.Errorf("%s: the refusal has allocated %d bytes", name, allocated)
		}
	}
}

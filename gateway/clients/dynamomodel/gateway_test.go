package dynamomodel

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

const (
	tablesAPI  = "DynamoDB_20120810."
	streamsAPI = "DynamoDBStreams_20120810."
	region     = "eu-west-1"
)

// gateway serves a cluster of one node, whose table "items" has two shards, the key "id" and a stream.
type gateway struct {
	*testing.T
	handler     http.Handler
	credentials aws.Credentials
	streamARN   string
}

func startGateway(t *testing.T) *gateway {
	c := testcluster.Connect(t, testcluster.Start(t, testcluster.Genesis(1), node.Options{}).Options)
	server, err := dynamo.New(dynamo.Options{Keyspace: dynamo.DefaultKeyspace, Clients: []*client.Client{c}})
	if err != nil {
		t.Fatal(err)
	}
	g := &gateway{T: t, handler: server.Handler(func(next http.Handler) http.Handler { return next })}
	g.credentials.AccessKeyID, g.credentials.SecretAccessKey = dynamo.Credentials(c)
	if _, err := c.Keyspace(dynamo.DefaultKeyspace).ControlPlane().CreateOrdered(t.Context(), "items", 2); err != nil {
		t.Fatal(err)
	}
	g.createTable()
	return g
}

func (g *gateway) createTable() {
	g.Helper()
	created := g.do("CreateTable", `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST",
		"KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
		"StreamSpecification": {"StreamEnabled": true, "StreamViewType": "NEW_AND_OLD_IMAGES"}}`)
	g.streamARN = created.TableDescription.LatestStreamArn
}

func (g *gateway) do(operation, body string) answer {
	g.Helper()
	a := g.send(tablesAPI+operation, body)
	if a.Code != "" {
		g.Fatalf("%s gives %s: %s", operation, a.Code, a.Message)
	}
	return a
}

type answer struct {
	Code             string `json:"__type"`
	Message          string
	TableDescription struct{ LatestStreamArn string }
}

func (g *gateway) send(target, body string) (a answer) {
	g.Helper()
	r := httptest.NewRequest(http.MethodPost, "http://127.0.0.1/", strings.NewReader(body))
	r.Header.Set("X-Amz-Target", target)
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte(body)))
	if err := v4.NewSigner().SignHTTP(g.Context(), g.credentials, r, sum, "dynamodb", region, time.Now()); err != nil {
		g.Fatal(err)
	}
	recorder := httptest.NewRecorder()
	g.handler.ServeHTTP(recorder, r)
	if err := json.Unmarshal(recorder.Body.Bytes(), &a); err != nil {
		g.Fatal(err)
	}
	_, a.Code, _ = strings.Cut(a.Code, "#")
	return a
}

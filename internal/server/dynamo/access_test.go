package dynamo_test

import (
	"crypto/ed25519"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/test/testcluster"
)

const (
	getA = `{"TableName": "items", "Key": {"id": {"S": "a"}}}`
	putA = `{"TableName": "items", "Item": {"id": {"S": "a"}}}`
)

func TestBadRequestsAreRefusedBeforeTheyRun(t *testing.T) {
	t.Parallel()
	g := newWorld(t, startCluster(t, nil)).gateway()
	g.create(1, false)
	signedWith := func(id, secret string) *http.Request {
		other := &gateway{world: g.world}
		other.credentials.AccessKeyID, other.credentials.SecretAccessKey = id, secret
		return other.request("PutItem", putA, time.Now())
	}
	altered := func(alter func(*http.Request)) *http.Request {
		r := g.request("PutItem", putA, time.Now())
		alter(r)
		return r
	}
	unread := io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF))
	for name, c := range map[string]struct {
		request *http.Request
		code    string
	}{
		"wrong secret": {signedWith(g.credentials.AccessKeyID, "guess"), "InvalidSignatureException"},
		"unknown key":  {signedWith("guess", g.credentials.SecretAccessKey), "UnrecognizedClientException"},
		"stale":        {g.request("PutItem", putA, time.Now().Add(-16*time.Minute)), "InvalidSignatureException"},
		"unsigned":     {altered(func(r *http.Request) { r.Header.Del("Authorization") }), "MissingAuthenticationTokenException"},
		"altered body": {altered(func(r *http.Request) {
			r.Body = io.NopCloser(strings.NewReader(strings.Replace(putA, `"a"`, `"b"`, 1)))
		}), "InvalidSignatureException"},
		"altered target": {altered(func(r *http.Request) { r.Header.Set("X-Amz-Target", "DynamoDB_20120810.DeleteTable") }), "InvalidSignatureException"},
		"method":         {altered(func(r *http.Request) { r.Method = http.MethodPut }), "UnknownOperationException"},
		"broken body":    {altered(func(r *http.Request) { r.Body = unread }), "SerializationException"},
		"announced size": {altered(func(r *http.Request) { r.Body, r.ContentLength = unread, dynamo.MaxRequest+1 }), "RequestEntityTooLarge"},
		"chunked size": {altered(func(r *http.Request) {
			r.Body, r.ContentLength = io.NopCloser(strings.NewReader(strings.Repeat(" ", dynamo.MaxRequest+1))), -1
		}), "RequestEntityTooLarge"},
		"invalid UTF-8": {g.request("PutItem", strings.Replace(putA, `"a"`, "\"\xff\"", 1), time.Now()), "SerializationException"},
	} {
		if a := g.send(c.request); a.Code != c.code {
			t.Errorf("%s: %s", name, a.Raw)
		}
	}
	if len(g.rows("i")) > 0 {
		t.Error("a request has run")
	}
}

func TestReplicasEnforceTheRightsOfAnAccessKey(t *testing.T) {
	t.Parallel()
	cluster := startCluster(t, nil)
	w, operator := newWorld(t, cluster), testcluster.Admin(t, cluster.Options)
	owner := w.gateway()
	owner.create(2, true)
	owner.do("CreateTable", createWithKey, "other", "serial")
	owner.put("a", "red")
	add := func(name string, rights directory.Rights, keyspaces ...string) (*gateway, auth.PublicKey) {
		_, key, err := ed25519.GenerateKey(nil)
		w.must(err)
		public := auth.NewSigner(key).Public()
		cluster.Submit(operator, &directory.PutClient{Client: directory.Client{Key: public, Name: name, Rights: rights, Keyspaces: keyspaces}})
		testcluster.Await(t, func() error {
			c, err := client.Open(client.Options{Genesis: cluster.Genesis, Key: key})
			w.must(err)
			defer c.Close()
			_, err = c.Keyspace(w.keyspace).Table(t.Context(), "items")
			return err
		})
		return w.gatewayFor(client.Options{Genesis: cluster.Genesis, Key: key}), public
	}
	const denied = "AccessDeniedException"

	reader, _ := add("reader", 0)
	reader.pages("Query", redItems)
	reader.do("TransactGetItems", "%s", transaction(9, `{"Get": {"TableName": "items", "Key": {"id": {"S": "a%d"}}}}`, ""))
	var batch sync.WaitGroup // each write shares the failure of its commit
	for range 20 {
		batch.Go(func() { reader.expect(denied, "PutItem", putA) })
	}
	batch.Wait()
	reader.expect(denied, "DeleteItem", `{"TableName": "items", "Key": {"id": {"S": "absent"}}}`)
	reader.expect(denied, "BatchWriteItem", `{"RequestItems": {"items": [{"DeleteRequest": {"Key": {"id": {"S": "a"}}}}]}}`)
	reader.expect(denied, "TransactWriteItems", `{"TransactItems": [{"Delete": %s}]}`, getA)
	reader.expect(denied, "DeleteTable", `{"TableName": "items"}`)
	reader.expect(denied, "CreateTable", createWithKey, "third", "serial")

	confined, key := add("confined", directory.Write, w.keyspace+"/tables/items/*")
	confined.do("TransactWriteItems", `{"TransactItems": [{"Put": %s}], "ClientRequestToken": "t"}`, putA)
	confined.expect(denied, "Scan", `{"TableName": "other"}`)
	confined.expect(denied, "DescribeTable", `{"TableName": "other"}`)
	a := confined.expect(denied, "BatchWriteItem", `{"RequestItems": {"items": [{"DeleteRequest": {"Key": {"id": {"S": "a"}}}}], "other": [{"PutRequest": {"Item": {"serial": {"N": "1"}}}}]}}`)
	if confined.get("a") == nil {
		t.Errorf("a refused batch has deleted an item: %s", a.Raw)
	}
	confined.expect(denied, "DeleteTable", `{"TableName": "other"}`)

	cluster.Submit(operator, &directory.RevokeClient{Key: key, Name: "confined"})
	testcluster.Until(t, "the revoked key is refused", func() bool { return confined.try("GetItem", getA).Code == denied })
	confined.expect(denied, "PutItem", putA)
}

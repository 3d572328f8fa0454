package frontend

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tagma-db/tagma/gateway"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/node"
)

// answerCounter counts the answers to reads that replicas send.
type answerCounter struct {
	host.Outbox
	answers *atomic.Int64
}

func (o answerCounter) ToClient(key auth.PublicKey, f *wire.Frame) {
	if message.Kind(f.Kind) == message.KindReadAnswer {
		o.answers.Add(1)
	}
	o.Outbox.ToClient(key, f)
}

// Package localreads tests what stale reads return. This test shows that the option reaches both APIs.
func TestStaleReadsTakeTwoAnswersOfFour(t *testing.T) {
	var answers atomic.Int64
	genesis := testcluster.Genesis(4)
	genesis.Demo = true
	cluster := testcluster.Start(t, genesis, node.Options{Behave: func(_ *message.Config, _ int, _ auth.Signer, next host.Outbox, _ func(message.Ticks, func())) (host.Outbox, error) {
		return answerCounter{next, &answers}, nil
	}})
	c := testcluster.Connect(t, cluster.Options)
	s := run(t, c, Options{StaleReads: time.Hour, DynamoDB: DynamoDBOptions{Listen: anyPort}})
	id, secret := gateway.DynamoDBCredentials(c)
	call := func(operation, body string) string {
		return answer(http.DefaultClient.Do(testcluster.AccessKey{ID: id, Secret: secret}.Request(t, s.DynamoDBURL(), operation, body)))
	}
	expectText(t, call("CreateTable", `{"TableName": "items", "BillingMode": "PAY_PER_REQUEST", "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
		"AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}]}`), "200 ")
	for name, read := range map[string]func() string{
		"GetItem": func() string { return call("GetItem", `{"TableName": "items", "Key": {"id": {"S": "a"}}}`) },
		"a serializable range": func() string {
			return answer(http.Post("http://"+s.Addresses()+"/v3/kv/range", "application/json", strings.NewReader(`{"key": "YQ==", "serializable": true}`)))
		},
	} {
		testcluster.Until(t, name+" takes two answers", func() bool {
			before := answers.Load()
			expectText(t, read(), "200 ")
			return answers.Load()-before == 2
		})
	}
}

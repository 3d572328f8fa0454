package dynamo_test

import (
	"crypto/ed25519"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/server/dynamo"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
	"github.com/tagma-db/tagma/kv"
)

const enableTTL = `{"TableName": "items", "TimeToLiveSpecification": {"Enabled": true, "AttributeName": "until"}}`

func (g *gateway) putExpired(id string) {
	g.Helper()
	g.do("PutItem", `{"TableName": "items", "Item": {"id": {"S": %q}, "colour": {"S": "red"}, "until": {"N": "%d"}}}`, id, time.Now().Unix()-60)
}

// A page reads 16 shards, so each task needs several.
func TestTasksReachEveryShard(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cluster := startCluster(t, nil)
	for layout, create := range map[string]func(*gateway, int, bool){"ordered": (*gateway).create, "hashed": (*gateway).createHashed} {
		t.Run(layout, func(t *testing.T) {
			g := newWorld(t, cluster).gateway()
			create(g, 20, false)
			runEveryTask(t, g)
		})
	}
}

func runEveryTask(t *testing.T, g *gateway) {
	w := g.world
	g.fill("live", 60, 0)
	for i := range 40 {
		g.putExpired(fmt.Sprint("expired", i))
	}
	for i := range 40 {
		_, _, err := w.table().Put(t.Context(), kv.Put{Key: schema.Token(fmt.Sprint(i)), Value: make([]byte, 40)}) // from 1970
		w.must(err)
	}
	_, position := schema.Task("tokens")
	_, _, err := w.table().Put(t.Context(), kv.Put{Key: position, Value: []byte(`{"walk": {}}`)}) // so that a pass is due
	w.must(err)
	g.maintain()
	testcluster.Until(t, "the tokens have expired", func() bool { return len(w.rows("t")) == 0 })
	g.addIndex()
	w.awaitSettled()
	if entries := w.checkEntries(); entries != 100 {
		t.Errorf("%d entries", entries)
	}
	g.do("UpdateTimeToLive", enableTTL)
	testcluster.Until(t, "the items have expired", func() bool { return len(w.rows("i")) == 60 })
	g.removeIndex()
	w.awaitSettled()
	if entries := w.checkEntries(); entries != 0 {
		t.Errorf("%d entries are left", entries)
	}
}

// The entries of one colour are in one shard, and far exceed what that takes in a request.
func TestBackfillFitsLowLimits(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	w := newWorld(t, startCluster(t, map[string]string{"max-request-bytes": "64KiB"}))
	g := w.gateway()
	g.create(2, false)
	g.fill(strings.Repeat("k", 2000), 64, 0)
	g.maintain()
	g.addIndex()
	w.awaitSettled()
	if entries := w.checkEntries(); entries != 64 {
		t.Errorf("%d entries", entries)
	}
}

// A gateway of v0.7 goes in key order, and has come past all items.
func TestBackfillIgnoresThePositionOfAnotherRelease(t *testing.T) {
	t.Parallel()
	w := newWorld(t, startCluster(t, nil))
	g := w.gateway()
	g.create(2, false)
	g.fill("old", 20, 0)
	g.addIndex()
	_, position := schema.Task("index")
	_, _, err := w.table().Put(t.Context(), kv.Put{Key: position, Value: fmt.Appendf(nil, `{"job": "CREATING %s", "next": "aXo="}`, w.schema().Pending().ID)})
	w.must(err)
	g.maintain()
	w.awaitSettled()
	if entries := w.checkEntries(); entries != 20 {
		t.Errorf("%d entries", entries)
	}
}

// Nobody asks the gateway for the table, and only its last two keys may build its index.
func TestGatewayFindsAKeyThatMayDoTheWork(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	cluster := startCluster(t, nil)
	w, operator := newWorld(t, cluster), testcluster.Admin(t, cluster.Options)
	owner := w.gateway()
	owner.create(2, false)
	owner.put("live", "red")
	owner.addIndex()
	var clients []*client.Client
	var keys []auth.PublicKey
	for _, c := range []directory.Client{
		{Name: "elsewhere", Rights: directory.Write, Keyspaces: []string{w.keyspace + "/tables/other/*"}},
		{Name: "reader"},
		{Name: "writer", Rights: directory.Write},
		{Name: "first", Rights: directory.Write | directory.Admin, Keyspaces: []string{w.keyspace + "/tables/items/*"}},
		{Name: "second", Rights: directory.Write | directory.Admin},
	} {
		_, key, err := ed25519.GenerateKey(nil)
		w.must(err)
		c.Key = auth.NewSigner(key).Public()
		cluster.Submit(operator, &directory.PutClient{Client: c})
		clients, keys = append(clients, testcluster.Connect(t, client.Options{Genesis: cluster.Genesis, Key: key})), append(keys, c.Key)
	}
	server, err := dynamo.New(dynamo.Options{Keyspace: w.keyspace, Clients: clients, Tick: tick})
	w.must(err)
	(&gateway{world: w, server: server}).maintain()
	w.awaitSettled()

	cluster.Submit(operator, &directory.RevokeClient{Key: keys[3], Name: "first"})
	testcluster.Until(t, "the key is revoked", func() bool {
		_, err := clients[3].Keyspace(w.keyspace).Table(t.Context(), "items")
		return err != nil
	})
	owner.putExpired("expired")
	owner.do("UpdateTimeToLive", enableTTL)
	testcluster.Until(t, "the item has expired", func() bool { return len(w.rows("i")) == 1 })
	if entries := w.checkEntries(); entries != 1 {
		t.Errorf("%d entries", entries)
	}
}

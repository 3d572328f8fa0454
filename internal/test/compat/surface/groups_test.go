package surface

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// newestProof makes a receipt wait for a checkpoint that has the last write.
const newestProof = "--max-age=1ms"

// observeNewCluster starts two nodes with groups of one.
func observeNewCluster(t *testing.T, tagma string) *observer {
	o := &observer{t: t, tagma: tagma, dir: t.TempDir()}
	o.run("", "init --dir cluster --nodes 2 --group-size 1 --organisations ash,birch --zones east,west --set rebalance=off", "--base-port", fmt.Sprint(testport.Range(t, 2)))
	o.dir += "/cluster"
	testcluster.Attach(t, o.dir).StartAll(tagma)
	o.awaitHealth()
	o.grantAdmin()
	return o
}

// grantAdmin takes the changelog's step for a cluster of several organisations, unless the program's write includes admin.
func (o *observer) grantAdmin() {
	if !strings.Contains(o.cli().Output("client", "add", "--help"), "--grant") {
		return
	}
	var list struct{ Clients []struct{ Key string } }
	check(o.t, json.Unmarshal([]byte(o.cli().Output(inJSON("client ls")...)), &list))
	o.cli().Output(inJSON("client add --rights admin,proofs --wait", list.Clients[0].Key)...)
}

// observeGroups covers what the second release added.
func observeGroups(t *testing.T, tagma string) {
	o := observeNewCluster(t, tagma)
	o.tableCommands()
	o.tableRoutes()
	o.keyspaceCommands()
	o.governanceCommands()
	o.awaitHealth()
	o.each("status", "upgrade", "node ls", "group ls", "evidence ls", "debug zip report.zip", "plan --nodes 8 --group-size 4",
		"backup saved", "verify saved", "restore saved --dir restored", "restore saved --dir proposed --propose restore.txt")
	o.first("doctor") // its exit code depends on the machine
	o.run("", "node add --force --out node-2", "--address", testport.Address(t))
	o.each("node drain 2 --force", "node remove 2 --force", "node drain 9", "group resize 7", "recover condemn 0", "recover group 1")
	compat.Superset(t, "testdata/groups", o.facts)
}

func (o *observer) awaitHealth() {
	testcluster.Await(o.t, func() error { return o.cli().Run(inJSON("status")...).Err() })
}

func (o *observer) tableCommands() {
	o.each("table create orders --shards 2 --route-separator /", "table create orders", "table ls", "table describe orders --key a/1", "table describe missing",
		"put a/1 one --table orders", "get a/1 --table orders", "get a --prefix --table orders", "dump --table orders")
	o.run(`{"key":"b/1","value":"2"}`+"\n", "load - --table orders")
	o.run("\nput a/2 two\nget a/1\n\n", "txn --table orders")
	o.first("watch a/ --prefix --rev 1 --table orders")
	o.run("", "get a/1 --table orders --verified --receipt shard.json", newestProof)
	o.each("receipt verify shard.json --genesis client/genesis.json",
		"del a/2 --table orders", "table create old --shards 1", "table compact old --keep 1", "table delete old --yes")
}

func (o *observer) tableRoutes() {
	o.requests("gateway", o.startGateway(), "PUT /v1/keys/a/3?table=orders text", "GET /v1/keys/a/3?table=orders", "GET /v1/keys/a/3?table=missing",
		"GET /v1/range?from=a&to=z&limit=1&table=orders", `POST /v1/txn?table=orders {"then":[{"key":"a/4","value":"1"},{"key":"a/1"}]}`,
		"GET /v1/watch?prefix=a/&rev=1&table=orders", "DELETE /v1/keys/a/3?table=orders", "DELETE /v1/range?prefix=b&table=orders")
}

func (o *observer) keyspaceCommands() {
	o.each("put greeting hello")
	o.run("", "get greeting --verified --receipt receipt.json", newestProof)
	o.each("receipt verify receipt.json --genesis client/genesis.json", "receipt verify receipt.json --genesis missing.json", "keyspace ls", "defrag", "user audit")
	var keyspace struct{ Group int }
	check(o.t, json.Unmarshal(o.run("", "keyspace describe default"), &keyspace))
	o.run("", "keyspace move --wait default", fmt.Sprint(1-min(keyspace.Group, 1)))
	o.each("keyspace move default 99", "keyspace reset-access default --wait", "keyspace delete default --yes --wait")
}

func (o *observer) governanceCommands() {
	o.each("config ls", "config set max-txn-ops 200", "config set missing 1",
		"keygen client app --name app", "adopt client/genesis.json app --join", "client add app/public.txt --keyspaces app", "client add --out reader --read-only",
		"client ls", "get greeting --dir app", "client revoke app",
		"keygen operator elm --name elm", "operator add elm/public.txt", "operator ls", "operator threshold 3", "operator remove elm",
		"keygen node spare --address 127.0.0.1:7400 --organisation elm --zone north", "init --dir assembled --from spare/public.txt elm/public.txt",
		"config set max-txn-ops 300 --propose change.txt", "proposal submit change.txt", "proposal sign change.txt", "proposal show change.txt", "proposal submit --wait change.txt")
}

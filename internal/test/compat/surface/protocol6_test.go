package surface

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// observeProtocol6 covers what the sixth release added to tagma. The cluster has no spare node, so its liar stays seated.
func observeProtocol6(t *testing.T, tagma string) {
	o := &observer{t: t, tagma: tagma, dir: t.TempDir()}
	o.run("", "init --dir cluster --nodes 4 --demo --zones a,b,c,d", "--base-port", fmt.Sprint(testport.Range(t, 4)))
	o.dir += "/cluster"
	nodes := testcluster.Attach(t, o.dir)
	nodes.StartAll(tagma)
	o.awaitHealth()
	o.each("config set remove-liars off", "keygen client fleet --count 2 --name db", "client add --out hosts --count 2 --name web",
		"plan --nodes 6 --group-size 6 --zones 3 --puts 5000 --gets 100 --watch-events 100",
		"put greeting hello", "backup series --incremental --cache-dir cache", "backup ls series --check", "backup prune series --keep 1 --damaged",
		"put greeting changed", "restore series --keyspace default --dry-run --save later.jsonl")
	o.requests("gateway", o.startGateway(), "PUT /v1/keys/session?ttl=600 ann", "PUT /v1/keys/session?ttl=soon ann", "GET /v1/range?prefix=session",
		`POST /v1/batch?ttl=600 {"ops":[{"key":"session"},{"key":"a","value":"1"},{"key":"greeting","delete":true}]}`, "POST /v1/batch "+malformed)

	nodes.Stop(2)
	nodes.Start(2, tagma, "--byzantine", "equivocate")
	testcluster.Until(t, "the conviction of node 2", func() bool {
		o.cli().Output("put", "provoke", "votes")
		return strings.Contains(o.cli().Run("node", "ls").Stdout, "convicted")
	})
	o.each("status", "node ls", "evidence ls")
	nodes.Stop(2)
	o.each("node replace 2 --pardon repaired --force")
	nodes.Stop(0, 1, 3)
	compat.Superset(t, "testdata/protocol6", o.facts)
}

// observeService covers the commands that the sixth release gives to a program with its own service.
func observeService(t *testing.T) {
	o := &observer{t: t, tagma: testcluster.Program(t, "examples/queue/cmd/queue"), dir: t.TempDir()}
	o.run("", "init --dir cluster --nodes 1 --machine 1", "--base-port", fmt.Sprint(testport.Range(t, 1)))
	o.dir += "/cluster"
	testcluster.Attach(t, o.dir).StartAll(o.tagma)
	o.awaitHealth()
	o.each("version", `call put {"payload":"first"}`, `call claim {"seconds":600}`, "call stats", "call missing", "call put malformed",
		`call finish {"id":9,"token":9}`, "follow missing", "upgrade", "upgrade --machine 9 --yes", "upgrade --machine 2 --yes")
	o.first("follow changes --from 1")
	o.awaitHealth()
	o.each("status")
	compat.Superset(t, "testdata/service", o.facts)
}

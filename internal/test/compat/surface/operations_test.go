package surface

import (
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

// observeOperations covers what the third release added.
func observeOperations(t *testing.T, tagma string) {
	o := observeNewCluster(t, tagma)
	o.each("table create bank --shards 2 --fixed", "table upgrade bank", "table upgrade missing", "table ls --long")
	o.run("\nput ann 70\nput bob 50\nput transfer 30 --keyspace audit\nget ann\n\n", "txn --table bank")
	o.each("dump --table bank --consistent", "keyspace ls --all", "receipt anchor anchor.json")
	o.run("", "get transfer --keyspace audit --verified --receipt receipt.json", newestProof)
	o.each("receipt verify receipt.json --genesis client/genesis.json --anchor anchor.json")

	o.requests("gateway", o.startGateway(), "GET /livez/serializable_read", "GET /readyz/data_corruption", "GET /readyz/non_learner",
		"GET /readyz/serializable_read", "GET /readyz/linearizable_read",
		`POST /v1/txn {"if":[{"key":"closed","mod":0}],"then":[{"key":"ann","value":"60","table":"bank"},{"key":"bob","table":"bank"}]}`,
		`POST /v1/txn {"then":[{"key":"a","value":"1","keyspace":"unlisted"}]}`)

	o.each("backup series --incremental", "backup series --incremental --allow-partial-transactions", "backup ls series", "verify series",
		"backup prune series --keep 1 --dry-run", "backup prune series --keep 1")
	o.run("", "put transfer 31 --keyspace audit") // a restore that would change nothing needs no --yes
	o.each("restore series --keyspace audit --as copy", "restore series --keyspace audit", "restore series --keyspace audit --cancel",
		"restore series --table bank --as second --propose table.txt", "restore series --table bank --as second",
		"restore series --dir rehearsed --rehearsal --bump-revision 1000 --mark-compacted")
	o.awaitHealth()
	o.each("recover", "move cancel 99", "node set 1 --capacity 2 --force", "events")
	compat.Superset(t, "testdata/operations", o.facts)
}

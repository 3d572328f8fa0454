package surface

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
)

// observeProtocol4 covers what the fourth release added.
func observeProtocol4(t *testing.T, tagma string) {
	o := observeNewCluster(t, tagma)
	o.each("config set quota:queue 1GiB", "config set login-ttl 1h", "config ls",
		"table create orders --shards 2", "put a one --table orders", "put b two --table orders", "put job waiting --keyspace queue",
		"get a --from-key --limit 1 --no-count --table orders", "dump --table orders --print-cursor", "watch a --table orders --cursor malformed")
	o.first("watch quiet --table orders --progress-notify")
	o.requests("gateway", o.startGateway(), "GET /v1/range?from=a&to=z&limit=1&count=no&table=orders",
		"GET /v1/range?from=a&to=z&limit=1&order=descend&table=orders", "GET /v1/range?prefix=a&cursor=malformed&table=orders",
		"GET /v1/watch?prefix=a&cursor=malformed&table=orders")

	check(t, os.WriteFile(filepath.Join(o.dir, "identity"), []byte(compat.BackupIdentity+"\n"), 0o600))
	o.run("", "backup sealed --incremental --cache-dir cache", "--encrypt-to", compat.BackupRecipient)
	o.each("backup ls sealed", "verify sealed", "verify sealed --identity identity", "put job done --keyspace queue",
		"restore sealed --identity identity --keyspace queue --keep-access --yes", "get job --keyspace queue")
	compat.Superset(t, "testdata/protocol4", o.facts)
}

package surface

import (
	"fmt"
	"testing"

	"github.com/tagma-db/tagma/internal/test/compat"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testport"
)

// observeProtocol5 covers what the fifth release added. It needs a group that can convict a liar.
func observeProtocol5(t *testing.T, tagma string) {
	o := &observer{t: t, tagma: tagma, dir: t.TempDir()}
	o.run("", "init --dir cluster --nodes 4 --demo", "--base-port", fmt.Sprint(testport.Range(t, 4)))
	o.dir += "/cluster"
	nodes, monitor := testcluster.Attach(t, o.dir), testport.Address(t)
	nodes.Start(0, tagma, "--monitor", monitor)
	for id := 1; id < 4; id++ {
		nodes.Start(id, tagma)
	}
	o.awaitHealth()
	o.each("config set legacy-logins off", "config ls", "evidence export nothing", "table create orders --shards 1", "put a one --table orders",
		"put greeting hello", "backup saved", "verify saved --list")
	o.run("", "get greeting", "--via", "0")

	o.requests("gateway", o.startGateway(), "GET /v1/watch?prefix=greeting&rev=1", "GET /metrics")
	o.requests("monitor", monitor, "GET /metrics")

	nodes.Stop(2)
	nodes.Start(2, tagma, "--byzantine", "equivocate")
	o.awaitSignedEvidence()
	o.each("evidence export incident", "evidence export incident")
	compat.Superset(t, "testdata/protocol5", o.facts)
}

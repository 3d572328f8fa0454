package doctor

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/server/dynamo/store"
	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestTableThatWaitsForAdminIsReported(t *testing.T) {
	var e examination
	e.Security.WaitingTables = []WaitingTables{{"dynamodb", []store.WaitingTable{{Name: "orders", Work: "its deletion"}}}}
	e.waitingTables()
	const want = "table orders of keyspace dynamodb waits for a gateway with the admin right to finish its deletion"
	if len(e.findings) != 1 || e.findings[0].Text != want || !strings.Contains(e.findings[0].Fix, "dynamodb=admin") {
		t.Errorf("got %+v", e.findings)
	}
}

func TestFullPermanentKeyspaceIsNotToldToCompact(t *testing.T) {
	var e examination
	shard := health.Keyspace{Name: "k/tables/t/abcdefghijkl-0", Bytes: 10}
	e.KeyspaceQuota, e.AllKeyspaces, e.Histories = 10, true, []History{{Keyspace: shard, Revision: 9, Permanent: true}}
	e.history()
	e.fullKeyspaces()
	if len(e.findings) != 1 || e.findings[0].Fix != "tagma config set keyspace-quota SIZE" {
		t.Errorf("got %+v", e.findings)
	}
}

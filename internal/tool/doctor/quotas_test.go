package doctor

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/tool/health"
)

func TestCompactionOfATableWithADashReachesTheCluster(t *testing.T) {
	e := examination{flags: " --dir shop"}
	e.Histories = []History{{Keyspace: health.Keyspace{Name: "crm/tables/-t/abcdefghijkl-1"}, Revision: 9, Blocked: true}}
	e.fullKeyspaces()
	const want = "tagma table compact --keep 0 --keyspace=crm --dir shop -- -t  #"
	if len(e.findings) != 1 || !strings.HasPrefix(e.findings[0].Fix, want) {
		t.Errorf("got %+v, want %s", e.findings, want)
	}
}

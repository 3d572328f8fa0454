package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// The allowances are part of the state, and no recorded workload has a part that is large enough to weigh.
func TestPartsWeighFromProtocol8On(t *testing.T) {
	l := newRestoring(t)
	for version, want := range map[int]bool{protocol.V7: false, protocol.V8: true} {
		rows := l.track()
		rows.version = version
		if got := l.authority().(*controlled).ledgerEnv(rows, []byte("space")).Weighs; got != want {
			t.Errorf("under protocol %d, parts weigh: %t", version, got)
		}
	}
}

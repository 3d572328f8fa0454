package recovery

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// --state-of applies to every group whose states differ, so one odd directory must not make a sound group such a one.
func TestStateOfAQuorumIsNotDisputed(t *testing.T) {
	for roots, want := range map[string]int{"aaaa": 0, "aaab": 1, "aabb": 4, "aab": 3, "ab": 2, "a": 0} {
		var replicas []*replica
		for _, root := range []byte(roots) {
			replicas = append(replicas, &replica{root: wire.Digest{root}, report: &workcopy.Survivor{Executed: 7}})
		}
		replicas = append(replicas, &replica{report: &workcopy.Survivor{Executed: 6}}) // one that lags says nothing
		disputed := 0
		for _, r := range replicas {
			if r.disputed(replicas, 4) {
				disputed++
			}
		}
		if disputed != want {
			t.Errorf("of the states %q, %d are disputed", roots, disputed)
		}
	}
}

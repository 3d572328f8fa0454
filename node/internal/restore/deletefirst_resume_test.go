package restore

import (
	"math"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// An earlier approval may have pages that an SSH agent cannot sign, which a new one must not inherit.
func TestOnlyARunOfAnUnusedApprovalTakesItsPages(t *testing.T) {
	var policy directory.Policy
	policy.Restore = directory.RestoreGrant{ID: wire.Digest{1}, Target: "shop", Expires: math.MaxInt64}
	awaits := func(r KeyspaceRestore, last wire.Digest) bool {
		p := &preparation{keyspaceRestore: &keyspaceRestore{KeyspaceRestore: r, command: &directory.RestoreKeyspaces{Target: []byte("shop")},
			upload: &upload{directory: &directory.Snapshot{Policy: &policy}}}}
		_, ok := p.awaitedPlan(control.RestoreState{ID: last})
		return ok
	}
	if !awaits(KeyspaceRestore{}, wire.Digest{}) || awaits(KeyspaceRestore{}, policy.Restore.ID) {
		t.Error("an approval must count exactly until it is used")
	}
	for _, r := range []KeyspaceRestore{{Propose: "file"}, {Proposals: []string{"file"}}, {KeepAccess: true}} {
		if awaits(r, wire.Digest{}) {
			t.Errorf("%+v takes the pages of another approval", r)
		}
	}
}

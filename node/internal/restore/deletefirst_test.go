package restore

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// The approval for which the driver was chosen has expired during its checks.
func TestClusterThatCanStageGetsNoNewDeleteFirstApproval(t *testing.T) {
	command := &directory.RestoreKeyspaces{Target: []byte("shop"), Plan: wire.Digest{2}}
	expired := directory.RestoreGrant{ID: wire.Digest{1}, Plan: command.Plan, Target: "shop", Expires: 1}
	for version := protocol.StagedRestores.Since(); version <= protocol.Newest; version++ {
		s := &directory.Snapshot{Policy: new(directory.Policy)}
		s.Policy.Protocol, s.Policy.Restore = version, expired
		for _, r := range []KeyspaceRestore{{Replace: true}, {Propose: "file"}, {Proposals: []string{"file"}}} {
			// The driver has no connection, so it cannot have sent anything.
			d := &deleteFirstDriver{keyspaceRestore: &keyspaceRestore{KeyspaceRestore: r, command: command, plan: restorePlan{keyspaces: []*plannedKeyspace{{name: "shop"}}}}}
			if err := d.run(t.Context(), s); err == nil || !strings.Contains(err.Error(), "repeat the command, which then keeps the present data") {
				t.Errorf("version %d, %+v: %v", version, r, err)
			}
		}
	}
}

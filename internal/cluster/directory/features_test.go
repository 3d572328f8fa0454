package directory

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/machine"
)

func TestCommandsAreRefusedBeforeTheirVersion(t *testing.T) {
	for _, c := range Commands() {
		var since int
		switch c.(type) {
		case *AddNodes, *ReplaceNode, *SetNodeState, *Resize, *MoveKeyspace, *RunTask, *PutClient, *RevokeClient,
			*ChangeOperators, *Configure, *Rebuild, *Condemn, *Refound,
			*Upgrade: // it runs under the version that it ends
			since = protocol.V2
		case *SetAddresses, *Recover, *RestoreKeyspaces, *AbortMove, *SetCapacity:
			since = protocol.V3
		case *StageRestore:
			since = protocol.V4
		case *PutClients, *Pardon, *MachineUpgrade:
			since = protocol.V6
		default:
			t.Errorf("add the first version of %T to this test", c)
		}
		for version := protocol.V2; version <= protocol.Newest; version++ {
			d, policy := Edit(struct{ machine.Rows }{storage.NewMemRows()}, 0), FirstPolicy(version)
			d.putPolicy(&policy)
			if err := d.checkVersion(c); (err == nil) != (version >= since) {
				t.Errorf("%T of version %d gives %v under version %d", c, since, err, version)
			}
		}
	}
}

package recovery

import (
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// A state, its directory and the operator's record may each be from before or after the upgrade that separates admin from write.
func TestRightsOfARecoveredCluster(t *testing.T) {
	writer := directory.Client{Key: auth.PublicKey{1}, Name: "app", Rights: directory.Write}
	admin, narrowed := writer.WithImpliedAdmin(), writer
	narrowed.Rights, narrowed.Grants = 0, []directory.Grant{{Keyspaces: "k", Prefix: "p", Right: machine.RightCreate}}
	snapshot := func(version int, number uint64, x directory.Client) *directory.Snapshot {
		p := directory.FirstPolicy(version)
		p.Number, p.Clients = number, []directory.Client{x}
		return &directory.Snapshot{Policy: &p}
	}
	for name, c := range map[string]struct {
		state, directory int
		recorded, want   *directory.Client // nil: no record, and left out
	}{
		"an older backup":              {protocol.V8, protocol.V8, nil, &writer},
		"an older backup, upgraded":    {protocol.V8, protocol.V8, &admin, &writer},
		"an older backup, then grants": {protocol.V8, protocol.V8, &narrowed, nil},
		"during the upgrade":           {protocol.V9, protocol.V8, nil, &admin},
		"during it, then less":         {protocol.V9, protocol.V8, &writer, &writer},
		"after it":                     {protocol.V9, protocol.V9, nil, &writer},
		"after it, then grants":        {protocol.V9, protocol.V9, &narrowed, &narrowed},
	} {
		s := firstState{State: &workcopy.State{Genesis: &client.Genesis{}, Protocol: c.state, Directory: snapshot(c.directory, 1, writer)}}
		if c.recorded != nil {
			s.records = files.Records{{Genesis: s.Genesis, Copy: &directory.Copy{Snapshot: snapshot(protocol.V9, 2, *c.recorded)}}}
		}
		kept, _ := s.currentClients(s.Directory.Policy.Clients)
		if (len(kept) == 0) != (c.want == nil) || c.want != nil && !kept[0].SameRights(c.want) {
			t.Errorf("%s: it keeps %+v; want %+v", name, kept, c.want)
		}
	}
}

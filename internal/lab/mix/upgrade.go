package mix

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/async"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/lab/model"
	tagmanode "github.com/tagma-db/tagma/node"
)

// entryUpgrade also founds the cluster at the previous protocol version. If faults prevent the upgrade, or
// a backup brings that version back, the doctor's advice enables the newest at the end of the run.
const entryUpgrade = "upgrade"

// foundAtPreviousProtocol replaces what `tagma init` has made in dir, because that command founds only at the newest version.
func foundAtPreviousProtocol(dir string) error {
	g, err := client.ReadGenesis(filepath.Join(dir, "client", client.GenesisFile))
	if err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	g.Protocol, g.Identities = protocol.OldestServed, nil // those belong to the old keys
	return tagmanode.CreateCluster(dir, g)
}

func (t *turn) upgrade(ctx context.Context) error {
	r := t.operate(ctx, "upgrade", "--yes")
	// It is refused while any node is down, so one try would seldom succeed before the faults end.
	for try := 1; try < 5 && r.outcome == model.NotDone && async.Sleep(ctx, time.Duration(try)*time.Second); try++ {
		r = t.operate(ctx, "upgrade", "--yes")
	}
	if err := r.err(); err != nil {
		return err
	}
	v, err := query[struct{ Protocol, Supported int }](ctx, t, "upgrade")
	if err == nil && v.Protocol < v.Supported {
		return model.Outcomes.Violated("protocol %d is in force after the upgrade to %d", v.Protocol, v.Supported)
	}
	return err
}

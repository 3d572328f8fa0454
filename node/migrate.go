package node

import (
	"time"

	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// migrate is host.Options.Migrate for a node. FORMAT changes before the store does, so a
// release that cannot read the new layout never opens it.
func (o *Options) migrate(need uint64) (progress func(done, total uint64), err error) {
	if err := datadir.CheckMigrationSpace(o.FS, o.Dir, need); err != nil {
		return nil, err
	}
	var logged time.Time
	return func(done, total uint64) {
		if done == total || time.Since(logged) >= time.Second {
			logged = time.Now()
			o.Log.Info("migrating to the new storage layout", "percent", 100*done/total)
		}
	}, files.RaiseLayout(o.Dir)
}

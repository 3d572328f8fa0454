package node

import (
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/storage"
)

// migrationHeadroom is the space that a migration leaves for the WAL and for Pebble.
const migrationHeadroom = 64 << 20

// checkMigrationSpace refuses a migration for which the file system of dir is too full.
func checkMigrationSpace(fsys storage.FS, dir string, need uint64) error {
	if need == 0 {
		return nil
	}
	usage, err := fsys.GetDiskUsage(dir)
	if need += migrationHeadroom; err != nil || usage.AvailBytes >= need {
		return err
	}
	return advice.Refuse("free disk space and try again; the data is unchanged, and the previous release can still open it",
		"migrating to the new storage layout needs %d MiB in %s, and %d MiB are free", need>>20+1, dir, usage.AvailBytes>>20)
}

// migrate is host.Options.Migrate for a node. FORMAT changes before the store does, so a
// release that cannot read the new layout never opens it.
func (o *Options) migrate(need uint64) (progress func(done, total uint64), err error) {
	if err := checkMigrationSpace(o.FS, o.Dir, need); err != nil {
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

// migrate is host.Options.Migrate for the working copy of a backup or a recovery.
func (x *Survivor) migrate(need uint64) (progress func(done, total uint64), err error) {
	return nil, checkMigrationSpace(storage.Disk(), x.copied, need)
}

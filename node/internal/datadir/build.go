package datadir

import (
	"encoding/hex"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/server/fingerprint"
	"github.com/tagma-db/tagma/internal/state/storage"
)

// UseClusterBuild is the next step after protocol.ErrOtherVersion.
const UseClusterBuild = "run the release that the cluster's other nodes run; `tagma upgrade` lists them"

// ThisBuild returns a protocol version with this build's fingerprint.
func ThisBuild(version int) protocol.Upgrade {
	return protocol.Upgrade{Version: version, Fingerprint: fingerprint.Of(version)}
}

// checkBuild refuses to open a directory if this build computes other state
// roots than the builds that wrote it, before the node can sign one.
func checkBuild(dir string, requires protocol.Upgrade) error {
	version, first := protocol.Oldest, fingerprint.Of(protocol.Oldest)
	same := hex.EncodeToString(first[:]) == protocol.Fingerprint1
	if same && requires.Version > version {
		version, same = requires.Version, fingerprint.Of(requires.Version) == requires.Fingerprint
	}
	if same {
		return nil
	}
	return advice.Refuse(UseClusterBuild, "%s: %w: this build computes different state roots for protocol version %d", dir, protocol.ErrOtherVersion, version)
}

// migrationHeadroom is the space that a migration leaves for the WAL and for Pebble.
const migrationHeadroom = 64 << 20

// CheckMigrationSpace refuses a migration for which the file system of dir is too full.
func CheckMigrationSpace(fsys storage.FS, dir string, need uint64) error {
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

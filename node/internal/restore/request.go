package restore

import (
	"cmp"
	"fmt"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// KeyspaceRestore describes what Run takes from a backup.
type KeyspaceRestore struct {
	Backup   string // its directory or URL
	Keyspace string
	Table    string // if not empty, this table of Keyspace is restored instead
	As       string // the new name of the keyspace or the table; empty keeps it

	Anchor *client.TrustAnchor // unless nil, the backup must have been taken after it

	// Identities are the files with the age keys for an encrypted backup.
	Identities []string

	// Reader is a client's directory. If its key has the backup right, it reads the target for an operator that may not.
	Reader string

	Replace   bool     // allow a target that has data, the return of a deleted one's users, or a backup of another cluster
	Cancel    bool     // end an interrupted restore, and leave its target unchanged
	Propose   string   // write a proposal to this new file, and change nothing
	Proposals []string // signed copies of that file

	// The target keeps its present users, roles and logins, and a copy gets the users and roles of its original.
	KeepAccess    bool // do so even if protected data then needs no login, and fail if there are none to keep
	RestoreAccess bool // take the backup's users and roles instead

	DryRun *DryRun // unless nil, the target is only compared with the backup

	Progress func(sent, total int64) // is told of bytes; it may be nil
}

// RestoredKeyspace is the result of Run.
type RestoredKeyspace struct {
	Command   string // what the operators approve
	Threshold int    // of operators that must do so
	Keyspaces int
	Bytes     int64
	Time      int64  // of the backup's oldest group, in milliseconds since 1970
	Resumed   bool   // it has continued a restore that was approved before
	Unchanged bool   // the target already had the backup's keys and users, so at most a proposal was written
	Backup    string // the one that was read, also within a series
	Rights    string // names the users and rights that the backup has and the target was not known to have
	Access    string // says whose users a new target has got, if not the backup's

	Unavailable time.Duration // for at most which the switch closed the target; 0: unknown

	PartialTransactions bool // see Salvaged

	TableNotes []string // sentences about what the restore changes in a DynamoDB table

	Foreign     wire.Digest // the cluster of the backup, if that is not the running one; otherwise zero
	LaterBackup int64       // Time of a later backup that the running cluster has recorded of itself; 0: none

	HistoryCompacted bool // DryRun.Write may have missed values that were overwritten or deleted

	Uncompared error // why the target's data could not be compared with the backup
}

// names returns the keyspace or the table's home in the backup, and in the cluster.
func (r *KeyspaceRestore) names() (source, target string, err error) {
	if r.Table != "" {
		source, badSource := catalog.Home(r.Keyspace, r.Table)
		target, badTarget := catalog.Home(r.Keyspace, cmp.Or(r.As, r.Table))
		if bad := cmp.Or(badSource, badTarget); bad != nil {
			return "", "", advice.Usage(bad.Next, "%s", bad.Cause)
		}
		return source, target, nil
	}
	source, target = r.Keyspace, cmp.Or(r.As, r.Keyspace)
	for _, name := range []string{source, target} {
		if name == "" || len(name) > message.MaxKeyspace || name == string(pbft.ClusterKeyspace) {
			return "", "", advice.Usage("see `tagma keyspace ls`", "a keyspace's name has 1 to %d bytes, and is not the reserved %q", message.MaxKeyspace, pbft.ClusterKeyspace)
		} else if _, ok := shard.HomeOf(name); ok {
			return "", "", advice.Usage("restore the whole table with --table", "keyspace %q belongs to a table", name)
		}
	}
	return source, target, nil
}

// targetName names the target in a message as the user does, who does not know the name of a table's home.
func (r *KeyspaceRestore) targetName() string {
	if r.Table != "" {
		return fmt.Sprintf("table %q of keyspace %q", cmp.Or(r.As, r.Table), r.Keyspace)
	}
	return fmt.Sprintf("keyspace %q", cmp.Or(r.As, r.Keyspace))
}

// checkOptions refuses a request that contradicts itself.
func (r *KeyspaceRestore) checkOptions() error {
	proposes, submits := r.Propose != "", len(r.Proposals) > 0
	if (proposes && submits) || (r.Cancel && (proposes || submits)) {
		return advice.Usage("give only one of them", "--propose, --proposal and --cancel exclude each other")
	}
	if r.DryRun != nil && (proposes || submits || r.Cancel) {
		return advice.Usage("give only one of them", "--dry-run excludes --propose, --proposal and --cancel")
	}
	if r.KeepAccess && r.RestoreAccess {
		return advice.Usage("give only one of them", "--keep-access and --restore-access exclude each other")
	}
	return nil
}

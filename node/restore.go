package node

import (
	"context"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/node/internal/restore"
)

// KeyspaceRestore describes what [RestoreKeyspace] takes from a backup. The fields are:
//
//	Backup    string                   // its directory or URL
//	Keyspace  string
//	Table     string                   // if not empty, this table of Keyspace is restored instead
//	As        string                   // the new name of the keyspace or the table; empty keeps it
//	Anchor    *client.TrustAnchor      // unless nil, the backup must have been taken after it
//	Identities []string                // files with the age keys for an encrypted backup
//	Reader    string                   // a client's directory; with the backup right, it reads the target for an operator that may not
//	Replace   bool                     // allow a target that has data, or a backup of another cluster
//	KeepAccess bool                    // keep the present users even if protected data then needs no login
//	RestoreAccess bool                 // take the backup's users and roles in place of the present ones
//	Cancel    bool                     // end an interrupted restore, and leave its target unchanged
//	Propose   string                   // write a proposal to this new file, and change nothing
//	Proposals []string                 // signed copies of that file
//	DryRun    *RestoreDryRun           // unless nil, the target is only compared with the backup
//	Progress  func(sent, total int64)  // is told of bytes; it may be nil
type KeyspaceRestore = restore.KeyspaceRestore

// RestoreDryRun makes [RestoreKeyspace] report what it would change, and change nothing. It needs the
// key-value machine. Each field may be nil, and an error of one ends the run:
//
//	Key    func(effect RestoreEffect, key []byte) error     // is told each key that would change
//	Write  func(key, value []byte, expires time.Time) error // is told the values put since the backup, those of one key oldest first
//	Schema func(stored []byte) error                        // is first told the schemas of a DynamoDB table, whose rows the others get
//
// expires is when the value's lease ends, and zero if it has none.
type RestoreDryRun = restore.DryRun

// RestoreEffect is what a restore does to one key.
type RestoreEffect = restore.Effect

// The values of [RestoreEffect].
const (
	RestoreDeletes    = restore.Deletes    // the backup lacks the key
	RestoreOverwrites = restore.Overwrites // the backup has another value or lease
	RestoreRecreates  = restore.Recreates  // only the backup has the key
)

// RestoredKeyspace is the result of [RestoreKeyspace]. The fields are:
//
//	Command   string  // what the operators approve
//	Threshold int     // of operators that must do so
//	Keyspaces int
//	Bytes     int64
//	Time      int64   // of the backup's oldest group, in milliseconds since 1970
//	Resumed   bool    // it has continued a restore that was approved before
//	Unchanged bool    // the target already had the backup's keys and users, so at most a proposal was written
//	Backup    string  // the one that was read, also within a series
//	Rights    string  // names the users and rights that the backup has and the target was not known to have
//	Access    string  // says whose users a new target has got, if not the backup's
//
//	Unavailable time.Duration  // for at most which the switch closed the target; 0: unknown
//
//	PartialTransactions bool // the backup may hold a transaction in only some of its keyspaces
//
//	TableNotes []string // sentences about what the restore changes in a DynamoDB table
//
//	Foreign     wire.Digest // the cluster of the backup, if that is not the running one; otherwise zero
//	LaterBackup int64       // Time of a later backup that the running cluster has recorded of itself; 0: none
//
//	HistoryCompacted bool // RestoreDryRun.Write may have missed values that were overwritten or deleted
//
//	Uncompared error // why the target's data could not be compared with the backup
type RestoredKeyspace = restore.RestoredKeyspace

// RestoreKeyspace verifies a backup and restores one keyspace or table of it into the running
// cluster, as `tagma restore BACKUP --keyspace NAME` does. The key in o must be an operator's,
// and the cluster's machine a [machine.Restorer]. If the operators' threshold is above 1, call
// once with Propose, have them run `tagma proposal sign`, and call again with Proposals.
//
// The target keeps its present users, roles and logins, and a copy under another name gets the users and roles
// of its original. Above a threshold of 1, reading those needs a Reader. A custom machine gets the backup's.
//
// If the error's outcome is unknown (see [client.Unknown]), the restore cancels itself unless all rows
// have arrived or the call is repeated. A table that was deleted, or has a new name,
// is listed by client.Tables only once its name is a key in the keyspace "KEYSPACE/tables".
// A DynamoDB table returns with its TTL turned off.
func RestoreKeyspace(ctx context.Context, o client.Options, r KeyspaceRestore) (*RestoredKeyspace, error) {
	return restore.Run(ctx, o, r)
}

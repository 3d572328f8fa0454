package node

import (
	"context"

	"github.com/tagma-db/tagma/client"
	backups "github.com/tagma-db/tagma/node/internal/backup"
	stored "github.com/tagma-db/tagma/node/internal/series"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// BackupOptions are those of an online backup. Its methods Full and Incremental are
// [BackupCluster] and [BackupIncremental] without their last parameter. The fields are:
//
//	AllowPartialTransactions bool                  // hold no transaction back; the backup may have half of one
//	Progress                 func(BackupProgress)  // may be nil
//	EncryptTo                []string              // age's public keys; with none, the backup is not encrypted
//	CacheDir                 string                // for an incremental backup; empty: tagma in os.UserCacheDir
type BackupOptions = backups.Options

// ErrBackupInaccessible is within an error that says nothing about a backup's integrity: its
// bucket cannot be used or does not return a file, it is encrypted and no identity matches, or the context has ended.
var ErrBackupInaccessible = stored.ErrInaccessible

// IsBackupURL reports whether a backup's location is a URL, or a mistyped one such as s3:/bucket,
// which is then refused. Whatever takes the
// directory of a backup or a series also takes s3://BUCKET/PREFIX, if the program imports package node/s3.
// The working copies of such a backup, and of an encrypted one, are kept in [os.TempDir].
func IsBackupURL(location string) bool { return stored.IsURL(location) }

// Increment is the result of [BackupIncremental]. The fields are:
//
//	*Salvaged
//	Name    string   // of the backup's directory in the series
//	Written int64    // bytes of new files, without the index
//	Damage  []error  // one for each damaged file of the series; the new backup needs none of them
//
//	Path     string // of the backup, as Restore takes it
//	Uncached error  // why the cache has made this backup copy or read everything, or may make the next one
//
//	Unchecked []error // why the series was not fully checked, such as an archived file; that is no damage
type Increment = backups.Increment

// BackupIncremental is [BackupCluster] for a series of backups that share unchanged data, as
// `tagma backup DIR --incremental` is. It creates dir if necessary, and needs room there for a
// temporary copy of the state. It keeps the state's keys and hashes in [os.UserCacheDir], so that
// the next backup fetches only what has changed. Whatever takes a backup also takes dir, which stands for the
// newest, or the directory of one backup in it.
//
// It reads back what it has written, and a share of the series' other files, so that any 24 backups
// read every byte. Damage is no error, since the new backup is intact: check [Increment]'s Damage.
func BackupIncremental(ctx context.Context, o client.Options, dir string, progress func(BackupProgress)) (*Increment, error) {
	return BackupOptions{Progress: progress}.Incremental(ctx, o, dir)
}

// IsBackupSeries reports whether dir holds a series that [BackupIncremental] has written.
func IsBackupSeries(dir string) bool { return backups.IsSeries(dir) }

// ListedBackup describes one backup of a series. The fields are:
//
//	Name    string
//	Cluster wire.Digest
//	Time    int64  // of its oldest group's state, in milliseconds since 1970
//	Groups  int
//	Bytes   int64  // of all the files that it needs
//	Written int64  // bytes of those that it has added
//	Damage  error  // names its missing or damaged files
//	Mixed   error  // the same for all backups; unless it is nil, they are of several clusters
//	Unnoted error  // likewise; why the next backup may not know of the damage
//
//	PartialTransactions bool // it was taken with AllowPartialTransactions
//	UnfinishedRestore   bool // it lacks a keyspace or table that was being restored
//	Encrypted           bool
type ListedBackup = backups.Listed

// ListBackupsContext describes the backups of a series, oldest first. It looks at the size of every
// file, and reads those that were found corrupt before. With checksums it reads all, and notes their
// damage in the series for the next backup and prune. It verifies no certificate; [Restore] does.
// It stops when ctx ends. It does not read the data of
// the backups named in verified, for which the caller has just run [Restore].
func ListBackupsContext(ctx context.Context, dir string, checksums bool, verified ...string) ([]ListedBackup, error) {
	return backups.List(ctx, dir, checksums, verified...)
}

// BackupContents says what [RestoreKeyspace] can take from a backup. The fields are:
//
//	Datasets []BackupDataset // ascending by keyspace, and then by table
//	Unnamed  int             // keyspaces that were last written under protocol 1, which stored only a hash of the name
type BackupContents = workcopy.Contents

// BackupDataset is a keyspace or a table in a backup. The fields are:
//
//	Keyspace string
//	Table    string // empty for the keyspace itself
//	Bytes    int64  // of keys and values, with their history
type BackupDataset = workcopy.Dataset

// Retention selects the backups that [PruneBackupsContext] deletes. The zero value selects none.
// The fields are:
//
//	Keep      int       // the newest so many stay
//	KeepDaily int       // so does the last backup of each of so many days in UTC that have one, for each cluster
//	Delete    []string  // these go in any case
//	Damaged   bool      // so do those that are known to be damaged
type Retention = stored.Retention

// Pruned is the result of [PruneBackupsContext]. The fields are:
//
//	Deleted []string  // names of backups, oldest first
//	Spared  []string  // backups that stay only because newer ones lack the target of an unfinished restore
//	Kept    int
//	Freed   int64     // bytes
//
//	Retained int64 // replaces Freed in a versioned bucket, which keeps what is deleted as noncurrent versions
type Pruned = stored.Pruned

// PruneBackupsContext deletes backups of a series, and every file that no remaining backup needs. It
// deletes nothing while a backup is being added, if none would remain, if one is known to be damaged and
// neither Delete nor Damaged selects it, or if a backup that goes may be intact while all newer ones that remain are corrupt.
// Keep and KeepDaily are refused while the series has a backup of an unrelated cluster. After a restore,
// they leave the old cluster's newest backups for 32 days.
// It stops when ctx ends. The next prune deletes what is left.
func PruneBackupsContext(ctx context.Context, dir string, r Retention, dryRun bool) (Pruned, error) {
	return backups.Prune(ctx, dir, r, dryRun)
}

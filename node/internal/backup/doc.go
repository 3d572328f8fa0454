// Package backup takes, verifies, lists and prunes backups. Package node exports it.
//
//   - [Options.Full] downloads a certified checkpoint of every group of a running cluster, and
//     [Options.Incremental] adds the same to a series, whose files package series keeps.
//   - [Write] stores any certified state, such as that of a stopped node from [OfNode]. If it is
//     encrypted or goes to a bucket, its directory becomes the one archive of a series.
//   - [Open] verifies a backup of any format, and yields its state.
//   - [Present] lends a backup's download to a restore.
//
// Only a state that quorums have certified becomes a backup, and Open compares every row with
// those certificates.
//
// Each backup reports its number of damaged files to the cluster, for which any key with the backup right is enough.
// A backup of another series, or one that is not incremental, does not clear that report until it is 26 hours old.
package backup

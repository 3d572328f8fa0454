package auditlog

// This file names every field of a line, and no name may change. The comments are the text of
// docs/reference/audit-log.md.

// Fields of any line.
const (
	// The time on which the group has agreed. In a line without `slot`, it is the node's own clock.
	fieldTime = "time"
	// The ID of the group.
	fieldGroup = "group"
	// The position of an ordered operation in the group's log, like a Raft index.
	fieldSlot = "slot"
	// The number of the line among those of its slot.
	fieldN = "n"
	// The public key of the client that sent the request. For an etcd client, it is the key of its gateway.
	fieldClient = "client"
	// The keyspace of the operation, or the one that is being restored.
	fieldKeyspace = "keyspace"
	// The operation, such as `put`, `get`, `login`, `lease-expire`, `state-read` for a backup, or `command` for a
	// change by the operators. The operations of your own state machine are `custom`, and have no keys.
	fieldKind = "kind"
	// Either `ok` or the cause of a failure. For example, `denied` means that the user lacks the permission, and
	// `client-denied` that the client key lacks the right. It is `executed` where the log does not read the result,
	// and `committed` or `aborted` for `txn-decide`.
	fieldOutcome = "outcome"
	// A transaction's comparisons and operations, the keys of an import, or the signatures of a command. A long list
	// goes on in lines of the kind `continued`.
	fieldItems = "items"
	// The list is incomplete, because an event outside the order gets only one line.
	fieldTruncated = "truncated"
)

// Fields of the operations of the key-value store, and of their items.
const (
	// The key, or the start of a range.
	fieldKey = "key"
	// The end of the range, as in etcd.
	fieldRangeEnd = "range_end"
	// The user. If authentication is enabled and the outcome is `ok`, the user has logged in, or was named by a client
	// with the delegate right. Otherwise it is only what the client claims.
	fieldUser = "user"
	// The user that the client names in an operation which proves no user.
	fieldClaimedUser = "claimed_user"
	// The keyspace's revision in the result.
	fieldRevision = "revision"
	// The revision at which a read, a watch or a compaction was asked for.
	fieldAtRevision = "at_revision"
	// The ID of a lease, in hexadecimal.
	fieldLease = "lease"
	// The TTL that was asked for a new lease, in seconds.
	fieldTTL = "ttl"
	// The number of keys that were deleted.
	fieldDeleted = "deleted"
	// The caller asked for the previous values.
	fieldPrevKV = "prev_kv"
	// The caller asked for no values.
	fieldKeysOnly = "keys_only"
	// The caller asked only for the number of keys.
	fieldCountOnly = "count_only"
	// It was a verified read.
	fieldVerified = "verified"
	// The branch of a transaction that ran, `then` or `else`. Without it, `items` has both.
	fieldBranch = "branch"
	// The branch to which an item belongs.
	fieldIn = "in"
	// The level of nesting of an item.
	fieldDepth = "depth"
	// The ID that links the `txn-prepare` and `txn-decide` lines of a transaction across keyspaces.
	fieldTxn = "txn"
	// The user whom the operation manages.
	fieldTarget = "target"
	// The role that the operation manages, grants or revokes.
	fieldRole = "role"
	// The permission allows reads.
	fieldRead = "read"
	// The permission allows writes.
	fieldWrite = "write"
	// The login cannot be replayed. A line of the kind `login-challenge` precedes it.
	fieldSingleUse = "single_use"
)

// Fields of the lines about the cluster.
const (
	// The operators' command, as text.
	fieldCommand = "command"
	// The public key of an operator who signed it, in an item.
	fieldOperator = "operator"
	// Why the cluster refused an operation, or why the slots of a gap are missing.
	fieldReason = "reason"
	// The step of a restore.
	fieldStep = "step"
	// The restore ended by being cancelled.
	fieldCancelled = "cancelled"
	// The key that a node's key rotation retires.
	fieldOldKey = "old_key"
	// The key that takes its place.
	fieldNewKey = "new_key"
	// The version of the group's membership that has ended.
	fieldEpoch = "epoch"
	// The slot whose state a backup has read.
	fieldCheckpoint = "checkpoint"
	// The address of a connection that was refused.
	fieldAddress = "address"
)

// Fields of the lines about the log itself.
const (
	// In `open`, the cluster's ID.
	fieldCluster = "cluster"
	// In `open`, the node's ID.
	fieldNode = "node"
	// In `open`, a random text that no other such line has.
	fieldID = "id"
	// In `open`, what came before: `stop`, `rotation`, `crash` or `unknown`. After a crash, the last lines without a
	// `slot` may have been lost.
	fieldAfter = "after"
	// In `open`, the log records reads too.
	fieldReads = "reads"
	// In `open`, the node could not read its last lines back, as with a pipe, and may write them again.
	fieldMayRepeat = "may_repeat"
	// The first slot of a `gap`. In `rewind`, it is the slot from which numbers repeat, because the group's nodes were
	// started from older copies of their disks.
	fieldFirst = "first"
	// The last slot of a `gap`.
	fieldLast = "last"
	// In `omitted`, the class of the events that got no line.
	fieldWhat = "what"
	// In `omitted`, their number.
	fieldCount = "count"
)

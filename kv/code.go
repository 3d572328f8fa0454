package kv

// Code says how an operation ended. Replicated results carry codes and no
// texts, so that wording may change without replicas differing. A Code other
// than CodeOK is also a Go error.
type Code uint8

// The codes. Their numbers are part of the result encoding.
const (
	CodeOK             Code = 0
	CodeMalformed      Code = 1 // not the canonical encoding of a known operation
	CodeEmptyKey       Code = 2
	CodeKeyTooLarge    Code = 3 // a key above MaxKey
	CodeTooLarge       Code = 4 // an operation above MaxOp
	CodeTooManyOps     Code = 5 // a list of a transaction above MaxTxnOps
	CodeDuplicateKey   Code = 6 // a branch that changes one key twice
	CodeCompacted      Code = 7 // a revision below Result.Compacted
	CodeFutureRevision Code = 8
	CodeAnswerTooLarge Code = 9  // previous pairs or keys of a lease above MaxPayload
	CodeTooManyKeys    Code = 10 // deletes above maxDeletes
	CodeTooManyRows    Code = 11 // an operation that exceeds its allowance (allowance.go)

	CodeLeaseNotFound Code = 12 // it never was, or has ended
	CodeLeaseExists   Code = 13
	CodeTTLTooLarge   Code = 14 // above MaxTTL
	CodeLeaseFull     Code = 15 // a lease with more than 60,000 keys
	CodeKeyNotFound   Code = 16 // of a put that keeps what there is

	CodeNoUser          Code = 17 // no user is named, and one is needed
	CodeNotLoggedIn     Code = 18 // the client may not act for the user, or there is no such user any more
	CodeDenied          Code = 19
	CodeLoginFailed     Code = 20 // no such user, or not the user's key
	CodeAccessDisabled  Code = 21 // nobody has to log in
	CodeUserExists      Code = 22
	CodeUserNotFound    Code = 23
	CodeNoRole          Code = 24 // no role is named
	CodeRoleExists      Code = 25
	CodeRoleNotFound    Code = 26
	CodeRoleNotGranted  Code = 27 // the user does not have it
	CodeNotGranted      Code = 28 // the role does not have the permission
	CodeNoRoot          Code = 29 // to enable access rules, a user root who can log in is needed
	CodeRootWithoutRole Code = 30
	CodeNeedsRoot       Code = 31 // would leave the rules without a root, or a permission without keys
	CodeTooManyRules    Code = 32 // names above MaxName, users or roles above 4,096, too many roles of a user, or permissions
	CodeOldRevision     Code = 33 // a Replay of what the keyspace has passed

	CodeSplit      Code = 34 // the shard has split and did nothing; the Reply is a ShardReply
	CodeNoShard    Code = 35 // an InShard in a keyspace without a shard header
	CodeForeignKey Code = 36 // a key of another shard
	CodeWrongShard Code = 37 // an InitShard whose header is not the keyspace's

	// Of a Prepare, which has then done nothing.
	CodeConflict      Code = 38 // it met another transaction, a waiting operation, a snapshot, a split or a backup
	CodeTooManyLocks  Code = 39 // 1,024 prepared parts in the keyspace, or 256 of the client key, or the key has used up its allowance in the group
	CodeDeadline      Code = 40 // it came after its deadline, or more than 10 s before
	CodeNotFlat       Code = 41 // see Prepare.Part
	CodeLeasedKey     Code = 42 // before protocol version 4: it names a key that has a lease
	CodeNotInManifest Code = 43 // the manifest names another client, keyspace or part
	CodeRepeatedPart  Code = 44 // the keyspace has prepared or cancelled the transaction before

	CodeNoRight   Code = 45 // the operators have not granted it to the client key; the Reply is a MissingRight
	CodePermanent Code = 46 // it would erase or hide what a permanent keyspace keeps

	CodeTooManyLogins Code = 47 // see MaxLogins

	codes = 48
)

// texts are for people; gateways that imitate etcd have texts of their own.
var texts = [codes]string{
	CodeOK:             "done",
	CodeMalformed:      "kv: malformed operation",
	CodeEmptyKey:       "kv: key is empty",
	CodeKeyTooLarge:    "kv: key is longer than 8 KiB",
	CodeTooLarge:       "kv: operation is larger than 1.5 MiB, or than max-request-bytes if that is set",
	CodeTooManyOps:     "kv: more than 128 operations in a transaction, or than max-txn-ops if that is set",
	CodeDuplicateKey:   "kv: a transaction changes one key twice",
	CodeCompacted:      "kv: the revision has been compacted",
	CodeFutureRevision: "kv: the revision lies in the future",
	CodeAnswerTooLarge: "kv: the previous pairs, or keys of a lease, asked for are larger than 2 MiB",
	CodeTooManyKeys:    "kv: more than 65,536 keys, or fewer long ones, to delete in one operation",
	CodeTooManyRows:    "kv: the operation reads or writes too many rows",
	CodeLeaseNotFound:  "kv: there is no such lease",
	CodeLeaseExists:    "kv: the lease exists",
	CodeTTLTooLarge:    "kv: the time to live is longer than 9,000,000,000 seconds",
	CodeLeaseFull:      "kv: the lease has more than 60,000 keys, or fewer long ones",
	CodeKeyNotFound:    "kv: there is no such key to keep the value or lease of",

	CodeNoUser:          "kv: no user is named, and one is needed here",
	CodeNotLoggedIn:     "kv: this client is not logged in as the user",
	CodeDenied:          "kv: the user may not do this",
	CodeLoginFailed:     "kv: wrong user or password",
	CodeAccessDisabled:  "kv: authentication is not enabled",
	CodeUserExists:      "kv: the user exists",
	CodeUserNotFound:    "kv: there is no such user",
	CodeNoRole:          "kv: no role is named",
	CodeRoleExists:      "kv: the role exists",
	CodeRoleNotFound:    "kv: there is no such role",
	CodeRoleNotGranted:  "kv: the user does not have the role",
	CodeNotGranted:      "kv: the role does not have the permission",
	CodeNoRoot:          "kv: there is no user root who can log in",
	CodeRootWithoutRole: "kv: the user root does not have the role root",
	CodeNeedsRoot:       "kv: root cannot be removed while authentication is enabled, and a permission needs a non-empty key range",
	CodeOldRevision:     "kv: the keyspace has reached this revision already",
	CodeTooManyRules:    "kv: a name is longer than 128 bytes, or there are too many users, roles or permissions",

	CodeSplit:      "kv: the keyspace is a shard of a table, and has split",
	CodeNoShard:    "kv: the keyspace is not a shard of a growing table",
	CodeForeignKey: "kv: the key belongs to another shard of the table",
	CodeWrongShard: "kv: the shard header does not match the keyspace",

	CodeConflict:      "kv: the transaction met another one, or a snapshot, split or backup",
	CodeTooManyLocks:  "kv: the keyspace has 1,024 unfinished transactions, or this client key has too many",
	CodeDeadline:      "kv: the transaction arrived after its deadline, or more than 10 s before it",
	CodeNotFlat:       "kv: a transaction across routes or keyspaces may name only single keys, without leases, revisions or nested transactions",
	CodeLeasedKey:     "kv: a transaction across routes or keyspaces names a key that has a lease",
	CodeNotInManifest: "kv: the transaction's manifest names another client, keyspace or part",
	CodeRepeatedPart:  "kv: the transaction was already prepared or cancelled in this keyspace",

	CodeNoRight: "kv: the client key has not been granted the right to do this",
	CodePermanent: "kv: the keyspace is permanent, so it keeps its history, its tables and the entries that were put with the right create, " +
		"no lease ends a key that had none, and authentication cannot be enabled",

	CodeTooManyLogins: "kv: the user has 8,192 logins with this client key",
}

// Error is the code's text in English.
func (c Code) Error() string {
	if c >= codes {
		return "kv: unknown code"
	}
	return texts[c]
}

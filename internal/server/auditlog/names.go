package auditlog

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/kv"
)

// Organisations compare lines that different builds have written, so no name in this file may change.

var eventNames = [...]string{
	trail.LeaseExpiry:      "lease-expire",
	trail.Decision:         "txn-decide",
	trail.KeyspaceDeleted:  "keyspace-delete",
	trail.KeyspaceRestored: "keyspace-restore",
	trail.AccessReset:      "auth-reset",
	trail.EpochEnd:         "epoch-end",
	trail.Watch:            "watch",
	trail.StateRead:        "state-read",
	trail.Connection:       "connect",
}

var refusalNames = [...]string{trail.Denied: "client-denied", trail.OverQuota: "over-quota", trail.TooLarge: "too-large", trail.DiskFull: "disk-full"}

var restoreStepNames = [...]string{control.RestoreQuery: "query", control.RestoreBegin: "begin", control.RestoreLoad: "load", control.RestoreFinish: "finish", control.RestoreCancel: "cancel"}

var restoreActionNames = [...]string{directory.RenewRestore: "renew", directory.CompleteRestore: "finish", directory.CancelRestore: "cancel"}

var codeNames = [256]string{
	kv.CodeOK:              "ok",
	kv.CodeMalformed:       "malformed",
	kv.CodeEmptyKey:        "empty-key",
	kv.CodeKeyTooLarge:     "key-too-large",
	kv.CodeTooLarge:        "too-large",
	kv.CodeTooManyOps:      "too-many-ops",
	kv.CodeDuplicateKey:    "duplicate-key",
	kv.CodeCompacted:       "compacted",
	kv.CodeFutureRevision:  "future-revision",
	kv.CodeAnswerTooLarge:  "answer-too-large",
	kv.CodeTooManyKeys:     "too-many-keys",
	kv.CodeTooManyRows:     "too-many-rows",
	kv.CodeLeaseNotFound:   "lease-not-found",
	kv.CodeLeaseExists:     "lease-exists",
	kv.CodeTTLTooLarge:     "ttl-too-large",
	kv.CodeLeaseFull:       "lease-full",
	kv.CodeKeyNotFound:     "key-not-found",
	kv.CodeNoUser:          "no-user",
	kv.CodeNotLoggedIn:     "not-logged-in",
	kv.CodeDenied:          "denied",
	kv.CodeLoginFailed:     "login-failed",
	kv.CodeTooManyLogins:   "too-many-logins",
	kv.CodeAccessDisabled:  "access-disabled",
	kv.CodeUserExists:      "user-exists",
	kv.CodeUserNotFound:    "user-not-found",
	kv.CodeNoRole:          "no-role",
	kv.CodeRoleExists:      "role-exists",
	kv.CodeRoleNotFound:    "role-not-found",
	kv.CodeRoleNotGranted:  "role-not-granted",
	kv.CodeNotGranted:      "not-granted",
	kv.CodeNoRoot:          "no-root",
	kv.CodeRootWithoutRole: "root-without-role",
	kv.CodeNeedsRoot:       "needs-root",
	kv.CodeTooManyRules:    "too-many-rules",
	kv.CodeOldRevision:     "old-revision",
	kv.CodeSplit:           "split",
	kv.CodeNoShard:         "no-shard",
	kv.CodeForeignKey:      "foreign-key",
	kv.CodeWrongShard:      "wrong-shard",
	kv.CodeConflict:        "conflict",
	kv.CodeTooManyLocks:    "too-many-locks",
	kv.CodeDeadline:        "deadline",
	kv.CodeNotFlat:         "not-flat",
	kv.CodeLeasedKey:       "leased-key",
	kv.CodeNotInManifest:   "not-in-manifest",
	kv.CodeRepeatedPart:    "repeated-part",
	kv.CodeNoRight:         "client-denied",
	kv.CodePermanent:       "permanent",
}

var verbNames = [256]string{
	kv.AccessStatus:  "auth-status",
	kv.AccessEnable:  "auth-enable",
	kv.AccessDisable: "auth-disable",
	kv.AccessCheck:   "auth-check",
	kv.UserAdd:       "user-add",
	kv.UserDelete:    "user-delete",
	kv.UserKey:       "user-passwd",
	kv.UserGet:       "user-get",
	kv.UserList:      "user-list",
	kv.UserGrant:     "user-grant",
	kv.UserRevoke:    "user-revoke",
	kv.RoleAdd:       "role-add",
	kv.RoleDelete:    "role-delete",
	kv.RoleGet:       "role-get",
	kv.RoleList:      "role-list",
	kv.RoleGrant:     "role-grant",
	kv.RoleRevoke:    "role-revoke",
	kv.LoginSalt:     "login-check",
	kv.Login:         "login",
	kv.Logout:        "logout",
	kv.LoginList:     "login-list",
	kv.LogoutAll:     "logout-all",
	kv.LoginRenew:    "login-renew",
}

func branchName(then bool) string {
	if then {
		return "then"
	}
	return "else"
}

// storeOpName names the operations that have no fields to record, other than a lease.
func storeOpName(op kv.Op) (name string, lease int64) {
	switch op := op.(type) {
	case kv.Revoke:
		return "lease-revoke", op.ID
	case kv.KeepAlive:
		return "lease-keep-alive", op.ID
	case kv.TimeToLive:
		return "lease-ttl", op.ID
	case kv.LeaseKeys:
		return "lease-keys", op.ID
	case kv.Leases:
		return "lease-list", 0
	case kv.ShareLogin:
		return "login-share", 0
	case kv.LoginChallenge:
		return "login-challenge", 0
	case kv.TokenLogin:
		return "login-token", 0
	case kv.Queue:
		return "txn-queue", 0
	case kv.ReadPart:
		return "txn-read", 0
	case kv.Pause:
		return "snapshot-pause", 0
	case kv.Replay:
		return "import", 0
	case kv.Skip:
		return "skip-revisions", 0
	case kv.Sweep:
		return "sweep", 0
	case kv.Drop:
		return "keyspace-drop", 0
	case kv.InitShard:
		return "shard-init", 0
	case kv.SetRetention:
		return "retention-set", 0
	case kv.GetRetention:
		return "retention-get", 0
	case kv.GetShard:
		return "shard-get", 0
	case kv.GetHistory:
		return "history", 0
	case kv.GetLimits:
		return "limits", 0
	}
	return "unknown", 0
}

func clusterOpName(op control.Op) string {
	switch op.(type) {
	case *control.Submit, *control.Enable:
		return "command"
	case *control.Restore, *control.Stage, *control.SteerRestore:
		return "restore"
	case *control.RestoreEnded:
		return "restore-end"
	case *control.Backup, *control.HoldParts:
		return "backup-hold"
	case *control.BackedUp:
		return "backup-end"
	case *control.Renew:
		return "key-rotation"
	case *control.GetLieProof:
		return "proof-read"
	case *control.Attest:
		return "recovery-attest"
	case *control.ListKeyspaces:
		return "keyspace-list"
	case *control.Version, *control.GetPolicy, *control.ListEvents:
		return "cluster-query"
	}
	return "cluster-change"
}

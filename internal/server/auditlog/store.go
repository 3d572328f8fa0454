package auditlog

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/kv"
)

// storeOperation describes an operation of the key-value machine.
func (f *formatter) storeOperation(e *trail.Event) {
	decoded, _ := kv.Machine{}.Inspect(e.Op) // nil if it is malformed, or one of a machine that embeds this one
	if decoded == nil && f.extended {
		f.custom(e)
		return
	}
	op, user := unwrap(decoded)
	result, outcome := f.resultOf(e)
	switch op := op.(type) {
	case kv.Access:
		if isLogin(op) {
			user = op.User
		}
	case kv.TokenLogin:
		user = loggedInUser(result, user)
	case kv.SingleUseLogin:
		user = loggedInUser(result, op.User)
	}
	f.begin(e)
	if outcome == "ok" && !provesUser(op) {
		f.escaped(fieldClaimedUser, []byte(user))
	} else {
		f.escaped(fieldUser, []byte(user))
	}
	f.describe(op, result.Reply)
	f.word(fieldOutcome, outcome)
	f.nonzero(fieldRevision, result.Revision)
	f.list(op, result.Reply)
	f.end()
}

// loggedInUser returns the user that the reply to a login names, or else the claimed one.
func loggedInUser(r kv.Result, claimed string) string {
	if reply, _ := r.Reply.(kv.AccessReply); len(reply.Names) == 1 {
		return reply.Names[0]
	}
	return claimed
}

// provesUser reports false for the operations that can succeed in any name, despite authentication.
func provesUser(op kv.Op) bool {
	switch op := op.(type) {
	case kv.Cancel, kv.GetLimits, kv.GetShard, kv.LoginChallenge:
		return false
	case kv.SingleUseLogin:
		return !kv.ReadOnly(op) // the test of a signature can be replayed
	case kv.Access:
		return op.Do != kv.AccessStatus && op.Do != kv.LoginSalt && op.Do != kv.Logout
	}
	return true
}

// unwrap removes what only routes an operation or names its user.
func unwrap(op kv.Op) (_ kv.Op, user string) {
	for {
		switch outer := op.(type) {
		case kv.InShard:
			op = outer.Op
		case kv.As:
			op, user = outer.Op, outer.User
		case kv.TableLease:
			op = outer.Op
		case kv.InTurn:
			op = outer.Op
		case kv.Scan:
			op = outer.Op
		default:
			return op, user
		}
	}
}

func (f *formatter) resultOf(e *trail.Event) (r kv.Result, outcome string) {
	switch {
	case len(e.Result) == 0 && f.ordered:
		return r, cmp.Or(refusalNames[e.Refusal], "executed")
	case len(e.Result) == 0:
		return r, cmp.Or(refusalNames[e.Refusal], "ok")
	case !f.ordered: // the queue keeps only the code
		return kv.Result{Revision: int64(e.Number)}, cmp.Or(codeNames[e.Result[0]], "executed")
	}
	r, err := kv.DecodeResult(e.Result)
	if err != nil {
		return r, "executed"
	}
	if _, refused := r.Reply.(kv.RefusalReply); refused {
		return r, "refused"
	}
	return r, codeNames[r.Code]
}

func (f *formatter) keys(kind string, i kv.Interval) {
	f.kind(kind)
	f.escaped(fieldKey, i.Key)
	f.escaped(fieldRangeEnd, i.End)
}

// describe adds an operation's kind and what it applies to. The reply may be nil.
func (f *formatter) describe(op kv.Op, reply kv.Reply) {
	switch op := op.(type) {
	case kv.Put:
		f.keys("put", kv.Key(op.Key))
		f.lease(op.Lease)
		f.flag(fieldPrevKV, op.PrevKV)
	case kv.DeleteRange:
		f.keys("delete", op.Interval)
		f.flag(fieldPrevKV, op.PrevKV)
		if r, ok := reply.(kv.DeleteReply); ok {
			f.signed(fieldDeleted, r.Deleted)
		}
	case kv.Range:
		f.keys("get", op.Interval)
		f.nonzero(fieldAtRevision, op.Revision)
		f.flag(fieldKeysOnly, op.KeysOnly)
		f.flag(fieldCountOnly, op.CountOnly)
	case kv.Txn:
		f.kind("txn")
		if r, ok := reply.(kv.TxnReply); ok {
			f.word(fieldBranch, branchName(r.Succeeded))
		}
	case kv.Changes:
		f.kind("watch")
		f.nonzero(fieldAtRevision, op.From.Revision)
	case kv.KeyChanges:
		f.keys("watch", op.Keys)
		f.nonzero(fieldAtRevision, op.From.Revision)
	case kv.ChangeLog:
		f.keys("watch", op.Keys)
		f.nonzero(fieldAtRevision, op.From.Revision)
	case kv.Versions:
		f.keys("key-history", kv.Key(op.Key))
	case kv.Compact:
		f.kind("compact")
		f.nonzero(fieldAtRevision, op.Revision)
	case kv.Barrier:
		f.keys("barrier", op.Keys)
	case kv.Prepare:
		f.part("txn-prepare", op.Manifest)
	case kv.Cancel:
		f.part("txn-cancel", op.Manifest)
	case kv.Access:
		f.access(op)
	case kv.SingleUseLogin:
		f.singleUseLogin(op)
	case kv.Grant:
		f.kind("lease-grant")
		f.lease(op.ID)
		f.signed(fieldTTL, op.TTL)
	default:
		name, lease := storeOpName(op)
		f.kind(name)
		f.lease(lease)
	}
}

// part names a transaction by the hash of its manifest, whose random nonce hides the values.
func (f *formatter) part(kind string, manifest []byte) {
	f.kind(kind)
	if m, ok := twophase.DecodeManifest(manifest); ok {
		id := m.ID()
		f.hex(fieldTxn, id.Hash[:])
	}
}

func isLogin(op kv.Access) bool {
	return op.Do == kv.LoginSalt || op.Do == kv.Login || op.Do == kv.Logout
}

func (f *formatter) access(op kv.Access) {
	f.keys(verbNames[op.Do], op.Interval)
	if !isLogin(op) {
		f.escaped(fieldTarget, []byte(op.User))
	}
	f.escaped(fieldRole, []byte(op.Role))
	f.flag(fieldRead, op.Read)
	f.flag(fieldWrite, op.Write)
}

// singleUseLogin uses the kinds of the legacy operations, so that a search for logins finds both forms.
func (f *formatter) singleUseLogin(op kv.SingleUseLogin) {
	switch {
	case kv.ReadOnly(op):
		f.kind(verbNames[kv.LoginSalt])
		return
	case op.User == "":
		f.kind("login-token")
	default:
		f.kind(verbNames[kv.Login])
	}
	f.flag(fieldSingleUse, true)
}

// list adds the items of an operation that has several keys.
func (f *formatter) list(op kv.Op, reply kv.Reply) {
	switch op := op.(type) {
	case kv.Txn:
		f.listTxn(op, reply, 0)
	case kv.Prepare:
		f.listTxn(op.Part, nil, 0)
	case kv.ReadPart:
		f.listTxn(op.Part, nil, 0)
	case kv.Queue:
		for _, key := range op.Reads {
			f.listKey("read", key)
		}
		for _, key := range op.Writes {
			f.listKey("write", key)
		}
	case kv.Replay:
		for _, e := range op.Events {
			if e.Deleted {
				f.listKey("delete", e.KV.Key)
			} else {
				f.listKey("put", e.KV.Key)
			}
		}
	}
}

func (f *formatter) listKey(kind string, key []byte) {
	if f.item() {
		f.keys(kind, kv.Key(key))
	}
}

// listTxn adds the compares and the branch that ran, or both branches if the reply does not tell.
func (f *formatter) listTxn(op kv.Txn, reply kv.Reply, depth int64) {
	for _, c := range op.Compares {
		if f.item() {
			f.keys("compare", c.Interval)
			f.nonzero(fieldDepth, depth)
		}
	}
	r, ran := reply.(kv.TxnReply)
	if !ran || r.Succeeded {
		f.listBranch("then", op.Then, r.Replies, depth)
	}
	if !ran || !r.Succeeded {
		f.listBranch("else", op.Else, r.Replies, depth)
	}
}

func (f *formatter) listBranch(name string, ops []kv.Op, replies []kv.Reply, depth int64) {
	for i := 0; i < len(ops) && f.item(); i++ {
		var reply kv.Reply
		if i < len(replies) {
			reply = replies[i]
		}
		f.describe(ops[i], reply)
		f.word(fieldIn, name)
		f.nonzero(fieldDepth, depth)
		if nested, ok := ops[i].(kv.Txn); ok {
			f.listTxn(nested, reply, depth+1)
		}
	}
}

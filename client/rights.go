package client

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/transport"
)

// ErrDenied is within the Error of an operation that the client's key may not perform:
// the key is read-only, confined to other keyspaces, revoked, or was never added. The
// outcome is [Unknown] only for a write that was sent before the client found out.
var ErrDenied = errors.New("permission denied")

// refusalTime is how long nodes must refuse the key's connections before calls fail.
// A key that was just added takes a moment to reach every node.
const refusalTime = 2 * time.Second

func denied(cause string, args ...any) *Error {
	return &Error{Outcome: pbft.OutcomeNotDone, Err: ErrDenied, Cause: "permission denied: " + fmt.Sprintf(cause, args...),
		Next: "ask the cluster's operators for access; see `tagma client ls` and `tagma client add`"}
}

// checkClientKey refuses the key of a node or an operator, which can never become a client's.
func checkClientKey(dir string, known *directory.Copy, key auth.PublicKey) error {
	if role := known.Key(key).Role; role == directory.NodeKey || role == directory.OperatorKey {
		return Refuse("restore both files from the client directory that `tagma init` made, or use one from `tagma client add`: keys of operators and nodes cannot access data", "%s: the key in %s is not a client key of this cluster", dir, KeyFile)
	}
	return nil
}

// forbidden returns why the newest known policy does not allow a call, or nil.
func (l *loop) forbidden(k *call) *Error {
	if k.leave || l.c.path.IsPinned() {
		return nil
	}
	key := l.c.signer.Public()
	switch x := l.c.table.Policy().Client(key); {
	case x == nil:
		return denied("key %.16s is not a client key of this cluster: it was revoked or never added", key)
	case !x.May(l.c.keyspace, 0):
		return denied("client %q may not use keyspace %q, only %q", x.Name, l.c.keyspace, strings.Join(x.Keyspaces, ", "))
	case !k.read && k.watch == nil && !x.Has(directory.Write) && !(kv.Machine{}).IsLogin(k.op):
		return denied("client %q is read-only", x.Name)
	}
	return nil
}

// unwelcome returns an error if f+1 members have refused the key's connections for so
// long, or all nodes that can be reached.
func (l *loop) unwelcome(atLeast time.Duration) *Error {
	weak := l.m.cfg.Size().Weak()
	if count, _ := l.m.connected(); count >= weak || l.via != nil {
		return nil
	}
	others := members{peers: slices.DeleteFunc(slices.Clone(l.c.pool.peers), (*peer).scout)}
	if l.m.failing(transport.Unwelcome, atLeast) < weak && (len(l.c.pool.up()) > 0 || others.failing(transport.Unwelcome, atLeast) == 0) {
		return nil
	}
	return denied("the nodes refuse key %.16s: it was revoked, or is not a client key of this cluster", l.c.signer.Public())
}

// enforce ends the calls that have lost their permission.
func (l *loop) enforce() {
	refusal, policy := l.c.trust.check(), l.c.table.Policy()
	if refusal == nil && !l.c.path.IsPinned() { // a joining node waits until its key is admitted
		refusal = l.unwelcome(refusalTime)
	}
	if refusal == nil && policy == l.policy {
		return
	}
	l.policy = policy
	var ended []*call
	for _, k := range l.held {
		if k.denial = refusal; refusal != nil {
			ended = append(ended, k)
		}
	}
	for token, k := range l.calls {
		if k.denial = refusal; refusal == nil {
			k.denial = l.forbidden(k)
		}
		if k.denial == nil || k.left {
			continue
		}
		if ended = append(ended, k); k.watch != nil {
			l.core.Watch(0, 0)
			delete(l.calls, token)
		}
	}
	l.leave(ended)
}

// abandoned returns the error of a call that was cancelled or has lost its permission.
func (k *call) abandoned(sent bool) *Error {
	switch {
	case k.denial != nil && sent && (!k.read || k.mayWrite):
		return &Error{Outcome: pbft.OutcomeUnknown, Err: k.denial.Err, Cause: k.denial.Cause, Next: unknownAdvice + "; " + k.denial.Next}
	case k.denial != nil:
		return k.denial
	case sent:
		return unknown("cancelled after it was sent")
	}
	return notDone("cancelled before it was sent", "")
}

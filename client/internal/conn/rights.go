package conn

import (
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// refusalTime is how long nodes must refuse the key's connections before calls fail.
// A key that was just added takes a moment to reach every node.
const refusalTime = 2 * time.Second

// forbidden returns why the newest known policy does not allow a call, or nil.
func (l *loop) forbidden(k *Call) *Error {
	if k.leave || l.s.path.IsPinned() {
		return nil
	}
	key := l.r.Signer.Public()
	x := l.r.table.Policy().Client(key)
	if x == nil {
		return Denied("key %.16s is not a client key of this cluster: it was revoked or never added", key)
	}
	granted, needed := x.GrantsIn(l.s.Name).Highest(), machine.RightRead
	if granted >= machine.RightCreate {
		return nil
	}
	if k.needsWrite() {
		needed = machine.RightWrite
	}
	var e *Error
	switch {
	case granted >= needed:
		return nil
	case granted == machine.NoRight:
		e = Denied("client %q may not use keyspace %q", x.Name, l.s.Name)
	case x.Has(directory.Create):
		e = Denied("client %q is read-only in keyspace %q", x.Name, l.s.Name)
	default:
		e = Denied("client %q is read-only", x.Name)
	}
	return withRemedy(e, x, l.s.Name, kv.MissingRight{Right: needed})
}

// needsWrite reports whether the replicas refuse a call of a key that may only read.
func (k *Call) needsWrite() bool {
	if k.Read || k.watch != nil || (kv.Machine{}).IsLogin(k.Op) {
		return false
	}
	op, err := kv.Machine{}.Inspect(k.Op)
	orderedRead := k.Transient && err == nil && kv.ReadOnly(op) // it advances an idle group's time
	return !orderedRead
}

// Grants returns the key's rights in the keyspace by the newest known policy. Without one, they allow everything.
func (s *Keyspace) Grants() machine.Grants {
	policy := s.Router.policy.Load()
	if policy == nil {
		return machine.Grants{}
	}
	return policy.Client(s.Router.Signer.Public()).GrantsIn(s.Name)
}

// MayDelegate reports whether the newest known policy lets the client key act for users without a login.
func (r *Router) MayDelegate() bool {
	policy := r.policy.Load()
	if policy == nil {
		return false
	}
	x := policy.Client(r.Signer.Public())
	return x != nil && x.Has(directory.Delegate)
}

// unwelcome returns an error if f+1 members have refused the key's connections for so
// long, or all nodes that can be reached.
func (l *loop) unwelcome(atLeast time.Duration) *Error {
	weak := l.m.Config.Size().Weak()
	if count, _ := l.m.connected(); count >= weak || l.via != nil {
		return nil
	}
	others := Members{Peers: slices.DeleteFunc(slices.Clone(l.r.pool.peers), (*Peer).scout)}
	if l.m.failing(transport.Unwelcome, atLeast) < weak && (len(l.r.pool.up()) > 0 || others.failing(transport.Unwelcome, atLeast) == 0) {
		return nil
	}
	return Denied("the nodes refuse key %.16s: it was revoked, or is not a client key of this cluster", l.r.Signer.Public())
}

// enforce ends the calls that have lost their permission.
func (l *loop) enforce() {
	refusal, policy := l.r.trust.check(), l.r.table.Policy()
	if refusal == nil && !l.s.path.IsPinned() { // a joining node waits until its key is admitted
		refusal = l.unwelcome(refusalTime)
	}
	if refusal == nil && policy == l.policy {
		return
	}
	l.policy = policy
	var ended []*Call
	for _, k := range l.held {
		if k.denial = refusal; refusal != nil {
			ended = append(ended, k)
		}
	}
	for token, k := range l.calls {
		if k.denial = refusal; refusal == nil {
			k.denial = l.forbidden(k)
		}
		if k.denial == nil || k.left || refusal == nil && l.withdraw(k) {
			continue
		}
		if ended = append(ended, k); k.watch != nil {
			l.core.Watch(0, 0)
			delete(l.calls, token)
		}
	}
	l.leave(ended)
}

// withdraw takes back a write that was sent before the key turned read-only, so that its outcome becomes known.
// It reports whether the core will end the call.
func (l *loop) withdraw(k *Call) bool {
	if l.r.table.Policy().Client(l.r.Signer.Public()).GrantsIn(l.s.Name).Highest() == machine.NoRight {
		return false
	}
	l.eff.Reset()
	underWay := l.core.Deny(k.token, &l.eff)
	l.apply()
	return underWay
}

// abandoned returns the error of a call that was cancelled or has lost its permission.
func (k *Call) abandoned(sent bool) *Error {
	switch {
	case k.denial != nil && sent && (!k.Read || k.MayWrite):
		return &Error{Outcome: session.OutcomeUnknown, Err: k.denial.Err, Cause: k.denial.Cause, Next: UnknownAdvice + "; " + k.denial.Next}
	case k.denial != nil:
		return k.denial
	case sent:
		return unknown("cancelled after it was sent")
	}
	return notDone("", "cancelled before it was sent")
}

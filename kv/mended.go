package kv

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/machine"
)

// mended repeats on a keyspace that has lost rows the operations that the logs have after its saved state.
//
// Those may have been acknowledged before the damage, so leaving them out would bring old values back.
// But one that reads something lost may now take another course, and the log does not say whether it was refused.
// Such an operation does not run. The keys that it may have written or deleted keep their values, and are in doubt
// like the lost ones. The users and roles that it may have changed are deleted. A plain write ends a key's doubt.
//
// For example, a and b are lost. "put a" runs, and a is certain again. "If b is 1, put c" does not
// run, and c is in doubt. That may have made a revision, so later revisions are uncertain, and "if d was
// changed at such a revision, put d" puts d in doubt. The list has b as lost, and c and d as kept.
type mended struct {
	keys         map[string]bool // lost or in doubt
	users, roles map[string]bool // lost
	recounted    map[string]bool // keys that have lost only their version and their creation revision
	ranges       []Interval      // of lost keys whose names are unknown, ascending
	items        []loss.Item     // the other losses
	leases       leaseDoubts

	exactUpTo     int64 // later revisions may differ from those that clients have seen
	checksLost    bool  // a lease may lack its extension after an outage
	accessLost    bool  // an operation may be refused that was allowed
	authStateLost bool  // even one without a user
	rulesHidden   bool  // users or roles are lost without their names
	edited        bool  // its history no longer tells how its keys came about
}

const (
	lostHistory   = "its history before the recovery"
	lostAuthState = "whether authentication was enabled; it is enabled now"
)

func newMended() *mended {
	return &mended{keys: map[string]bool{}, users: map[string]bool{}, roles: map[string]bool{}, recounted: map[string]bool{},
		leases: leaseDoubts{ids: map[int64]bool{}, keysOf: map[int64]bool{}}, exactUpTo: maxRevision}
}

func (m *mended) note(what string) {
	if !slices.ContainsFunc(m.items, func(x loss.Item) bool { return x.Name == what }) {
		m.items = append(m.items, loss.Item{Kind: loss.Other, Name: what})
	}
}

func (m *mended) shift(revision int64) { m.exactUpTo = min(m.exactUpTo, revision) }

// keysIn returns the keys of a set that lie in an interval, ascending.
func keysIn(set map[string]bool, i Interval) []string {
	if !i.single() {
		return slices.DeleteFunc(slices.Sorted(maps.Keys(set)), func(key string) bool { return !i.Contains([]byte(key)) })
	} else if set[string(i.Key)] {
		return []string{string(i.Key)}
	}
	return nil
}

func (m *mended) touches(i Interval) bool {
	return len(keysIn(m.keys, i)) > 0 || slices.ContainsFunc(m.ranges, func(r Interval) bool { return r.Contains(i.Key) || i.Contains(r.Key) })
}

// depends reports whether the effect of an operation may differ from what it was.
func (m *mended) depends(op Op, h head, grants machine.Grants) bool {
	h.enabled = h.enabled || len(grants.Prefixes) > 0 // like a role, a prefix forbids a lease that has other keys
	switch op := withoutTable(op).(type) {
	case Put:
		asksIfExists := op.IgnoreValue || op.IgnoreLease || onlyCreates(grants, op.Key)
		return asksIfExists && m.touches(Key(op.Key)) || m.leases.has(op.Lease) || m.leases.mayForbid(op.Lease, h)
	case Revoke:
		return m.leases.mayForbid(op.ID, h)
	case KeepAlive:
		return m.leases.mayForbid(op.ID, h)
	case Prepare:
		return m.depends(op.Part, h, grants)
	case Drop:
		return op.Revision != 0 && m.exactUpTo < maxRevision
	case Replay:
		return slices.ContainsFunc(op.Events, func(e Event) bool { return m.leases.has(e.KV.Lease) })
	case Access: // a refused UserAdd must not set a password now, and users have the role root even without its row
		return op.Do == UserAdd && (m.users[op.User] || m.rulesHidden) || op.Do == RoleDelete && op.Role == Root && (m.roles[Root] || m.rulesHidden)
	case Txn:
		return slices.ContainsFunc(op.Compares, m.uncertain) || slices.ContainsFunc(slices.Concat(op.Then, op.Else), func(inner Op) bool { return m.depends(inner, h, grants) })
	}
	return false
}

func (m *mended) uncertain(c Compare) bool {
	byRevision, byCount := c.Target == TargetMod || c.Target == TargetCreate, c.Target == TargetVersion || c.Target == TargetCreate
	if c.Target == TargetUnchanged && m.edited { // the history that proved it may be gone
		return true
	}
	return m.touches(c.Interval) || byRevision && c.Number > m.exactUpTo || byCount && c.Number != 0 && len(keysIn(m.recounted, c.Interval)) > 0
}

// caused reports whether the loss may be the cause of a refusal.
func (m *mended) caused(code Code) bool {
	switch code {
	case CodeCompacted, CodeFutureRevision, CodeNoShard:
		return m.edited
	case CodeOldRevision:
		return m.exactUpTo < maxRevision
	case CodeLeaseNotFound:
		return m.checksLost
	case CodeAnswerTooLarge, CodeTooManyKeys, CodeTooManyRows, CodeLeaseFull: // the old group may have deleted the kept keys
		return len(m.keys) > 0
	case CodeNoUser, CodeNeedsRoot:
		return m.authStateLost
	case CodeNotLoggedIn, CodeDenied, CodeNoRoot:
		return m.accessLost
	}
	return false
}

// decodeBare also reads the writes of a prepared part.
func decodeBare(b []byte) Op {
	d := lenientDecoder()
	op, _ := d.decode(afterWriter(b)) // a malformed one has changed nothing, and matches no case
	return bare(op)
}

// Repeat implements loss.Mended.
func (m *mended) Repeat(rows machine.Rows, call machine.Call, execute func() []byte) (certain bool) {
	op, before := decodeBare(call.Op), readHead(rows)
	s := newStore(rows, before, call)
	isCommit := len(afterWriter(call.Op)) < len(call.Op)
	s.permanent = s.permanent && !isCommit // as in CommitPart
	// A recounted key has lost its writer too, which said whether it is final.
	mayBeFinal := func(keys Interval) bool { return s.permanent && len(keysIn(m.recounted, keys)) > 0 }
	lost := func(keys Interval) bool { return m.touches(keys) || mayBeFinal(keys) }
	dependent := m.depends(op, before, call.Grants) || s.definition().dependsOn(op, lost)
	if dependent || m.edited && s.deletesLongRange(op) { // the log does not say whether it waited
		m.giveUp(rows, call, op)
		return false
	}
	raw := execute()
	if raw == nil { // a prepared part, which has only writes
		m.settle(op, TxnReply{Succeeded: true}, before.revision)
	} else if result, err := DecodeResult(raw); err == nil && result.Code == CodeOK {
		m.settle(op, result.Reply, before.revision)
	} else if m.caused(result.Code) {
		m.giveUp(rows, call, op)
		return false
	}
	return true
}

// settle ends the doubt about the keys that an operation has written or deleted after a revision.
func (m *mended) settle(op Op, reply Reply, revision int64) {
	switch op := op.(type) {
	case Put:
		if m.keys[string(op.Key)] {
			m.recounted[string(op.Key)] = true
			delete(m.keys, string(op.Key))
		}
	case DeleteRange:
		if m.touches(op.Interval) {
			m.shift(revision) // it may have made a revision only for lost keys
		}
		for _, key := range keysIn(m.keys, op.Interval) {
			delete(m.keys, key)
		}
	case Replay:
		for _, e := range op.Events {
			delete(m.keys, string(e.KV.Key))
		}
	case Drop:
		if r, _ := reply.(TxnReply); r.Succeeded {
			*m = *newMended()
		}
	case Txn:
		r, _ := reply.(TxnReply)
		branch := op.Else
		if r.Succeeded {
			branch = op.Then
		}
		for i, inner := range branch {
			var innerReply Reply
			if i < len(r.Replies) {
				innerReply = r.Replies[i]
			}
			m.settle(inner, innerReply, revision)
		}
	}
}

// Doubt implements loss.Mended.
func (m *mended) Doubt(rows machine.Rows, call machine.Call) {
	m.accessLost = true // it may have been a login
	m.giveUp(rows, call, decodeBare(call.Op))
}

// giveUp lists whatever an operation may have changed.
func (m *mended) giveUp(rows machine.Rows, call machine.Call, op Op) {
	before := readHead(rows)
	s := newStore(rows, before, call)
	m.doubt(&s, op)
	s.commit(before)
}

func (m *mended) doubt(s *store, op Op) {
	if s.shard == splitShard && !worksOnPointer(op) {
		return // it was refused, and sent on to a child
	}
	switch op := withoutTable(op).(type) {
	case Put:
		m.doubtPut(s, op)
	case DeleteRange:
		m.doubtKeys(s, op.Interval)
	case Drop:
		m.leases.all = true
		m.doubtKeys(s, allKeys)
		m.loseRules(s, op.Lock)
	case Revoke:
		m.doubtLease(s, op.ID)
	case Grant:
		m.doubtLease(s, op.ID)
	case KeepAlive:
		m.doubtLease(s, op.ID)
		// It counts as done, or the lease might end early. A missing lease is in doubt already.
		_, _ = s.keepAlive(op)
	case Replay:
		for _, e := range op.Events {
			m.doubtPut(s, Put{Key: e.KV.Key, Lease: e.KV.Lease})
		}
	case Prepare:
		m.doubt(s, op.Part)
	case Txn:
		for _, inner := range slices.Concat(op.Then, op.Else) {
			m.doubt(s, inner)
		}
	case Access:
		m.discardAccess(s, op)
	}
}

func (m *mended) doubtKey(s *store, key []byte, lease int64) {
	m.shift(s.revision)
	m.edited, m.keys[string(key)], m.leases.keysOf[lease] = true, true, true
}

func (m *mended) doubtPut(s *store, op Put) {
	m.doubtKey(s, op.Key, op.Lease)
	if lease := s.before(op.Key).lease; lease != 0 && lease != op.Lease && !op.IgnoreLease {
		m.leases.keysOf[lease] = true
		s.detach(op.Key) // or the end of its old lease would delete it
	}
}

// doubtKeys follows a delete.
func (m *mended) doubtKeys(s *store, i Interval) {
	m.shift(s.revision)
	m.edited = true
	if s.shard == splitShard {
		return // its children have the keys
	}
	s.visit(i, s.present(), func(r row) bool {
		m.doubtKey(s, keyOf(r.stem), r.lease())
		return true
	})
}

func (m *mended) discardAccess(s *store, op Access) {
	switch op.Do {
	case AccessEnable, AccessDisable:
		s.enabled, m.authStateLost = s.enabled || op.Do == AccessEnable, true
	case UserAdd, UserDelete, UserKey, UserGrant, UserRevoke:
		m.loseUser(s, op.User)
	case RoleAdd, RoleDelete, RoleGrant, RoleRevoke:
		m.roles[op.Role] = true
		s.rows.Delete(rulesKey(rulesRole, op.Role))
		s.revokeMissingRoles()
		if op.Do == RoleDelete && op.Role == Root && (!s.enabled || m.authStateLost) { // otherwise it was refused
			m.loseRoots(s)
		}
	default:
		return
	}
	m.accessLost, s.rules = true, s.rules+1
}

// loseRules deletes all users and roles. With lock it also enables authentication.
func (m *mended) loseRules(s *store, lock bool) {
	for _, name := range s.names(rulesUser) {
		m.loseUser(s, name)
	}
	for _, name := range s.names(rulesRole) {
		m.roles[name] = true
		s.rows.Delete(rulesKey(rulesRole, name))
	}
	if lock && !s.enabled {
		s.enabled = true
		m.note(lostAuthState)
	}
	m.accessLost, m.authStateLost, s.rules = true, true, s.rules+1
}

// loseRoots deletes the users that have the role root.
func (m *mended) loseRoots(s *store) {
	for _, name := range s.names(rulesUser) {
		if u, _ := readUser(s.rows, name); u.has(Root) {
			m.loseUser(s, name)
		}
	}
}

func (m *mended) loseUser(s *store, name string) {
	m.users[name] = true
	s.rows.Delete(rulesKey(rulesUser, name))
	s.logoutAll(name)
}

// Finish implements loss.Mended.
func (m *mended) Finish(rows machine.Rows) (items []loss.Item) {
	if m.edited { // no watcher may continue as if nothing had happened
		Machine{}.Bump(rows, machine.Bump{By: 2, Compact: true})
		if readHead(rows).shard != splitShard {
			m.note(lostHistory)
		}
	}
	s := newStore(rows, readHead(rows), machine.Call{Protocol: machine.ProtocolOf(rows)})
	for _, key := range slices.Sorted(maps.Keys(m.keys)) {
		_, kept := s.newest([]byte(key))
		items = append(items, loss.Item{Kind: loss.Key, Key: []byte(key), Kept: kept})
	}
	for _, r := range m.ranges {
		x := loss.Item{Kind: loss.Range, Key: r.Key}
		if !r.open() {
			x.End = bytes.Clone(r.End)
		}
		items = append(items, x)
	}
	for _, name := range slices.Sorted(maps.Keys(m.users)) {
		items = append(items, loss.Item{Kind: loss.User, Name: name})
	}
	for _, name := range slices.Sorted(maps.Keys(m.roles)) {
		items = append(items, loss.Item{Kind: loss.Role, Name: name})
	}
	if len(m.recounted) > 0 {
		m.note(fmt.Sprintf("the version and the creation revision of %d keys, which keep their values", len(m.recounted)))
	}
	return append(items, m.items...)
}

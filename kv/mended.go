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
// But one that reads something lost may now take another course. Such an operation does not run, and
// everything that it may have written is deleted and counts as lost too. A plain write ends a key's loss.
//
// For example, a and b are lost. "put a" runs, and a is no longer lost. "If b is 1, put c" does not
// run, and c is lost. That may have made a revision, so later revisions are uncertain, and "if d was
// changed at such a revision, put d" loses d.
type mended struct {
	keys, users, roles map[string]bool // lost
	recounted          map[string]bool // keys that have lost only their version and their creation revision
	ranges             []Interval      // of lost keys whose names are unknown, ascending
	items              []loss.Item     // the other losses

	exactUpTo   int64 // later revisions may differ from those that clients have seen
	leasesLost  bool
	accessLost  bool // an operation may be refused that was allowed
	rulesHidden bool // users or roles are lost without their names
	edited      bool // its history no longer tells how its keys came about
}

const (
	lostHistory   = "its history before the recovery"
	lostAuthState = "whether authentication was enabled; it is enabled now"
)

func newMended() *mended {
	return &mended{keys: map[string]bool{}, users: map[string]bool{}, roles: map[string]bool{}, recounted: map[string]bool{}, exactUpTo: maxRevision}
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
func (m *mended) depends(op Op) bool {
	switch op := op.(type) {
	case Put:
		return (op.IgnoreValue || op.IgnoreLease) && m.touches(Key(op.Key))
	case Prepare:
		return m.depends(op.Part)
	case Drop:
		return op.Revision != 0 && m.exactUpTo < maxRevision
	case Access: // a refused UserAdd must not set a password now
		return op.Do == UserAdd && (m.users[op.User] || m.rulesHidden)
	case Txn:
		return slices.ContainsFunc(op.Compares, m.uncertain) || slices.ContainsFunc(op.Then, m.depends) || slices.ContainsFunc(op.Else, m.depends)
	}
	return false
}

func (m *mended) uncertain(c Compare) bool {
	byRevision, byCount := c.Target == TargetMod || c.Target == TargetCreate, c.Target == TargetVersion || c.Target == TargetCreate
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
		return m.leasesLost
	case CodeNoUser, CodeNotLoggedIn, CodeDenied, CodeNoRoot:
		return m.accessLost
	}
	return false
}

func decodeBare(b []byte) Op {
	d := lenientDecoder()
	op, _ := d.decode(b) // a malformed one has changed nothing, and matches no case
	return bare(op)
}

// Repeat implements loss.Mended.
func (m *mended) Repeat(rows machine.Rows, call machine.Call, execute func() []byte) (certain bool) {
	op, before := decodeBare(call.Op), readHead(rows).revision
	if m.depends(op) {
		m.giveUp(rows, call, op)
		return false
	}
	raw := execute()
	if raw == nil { // a prepared part, which has only writes
		m.settle(op, TxnReply{Succeeded: true}, before)
	} else if result, err := DecodeResult(raw); err == nil && result.Code == CodeOK {
		m.settle(op, result.Reply, before)
	} else if m.caused(result.Code) {
		m.giveUp(rows, call, op)
		return false
	}
	return true
}

// settle ends the loss of the keys that an operation has written or deleted after a revision.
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
	m.giveUp(rows, call, decodeBare(call.Op))
}

// giveUp deletes and lists whatever an operation may have changed.
func (m *mended) giveUp(rows machine.Rows, call machine.Call, op Op) {
	before := readHead(rows)
	s := newStore(rows, before, call)
	m.discard(&s, op)
	s.commit(before)
}

func (m *mended) discard(s *store, op Op) {
	if s.shard == splitShard && !worksOnPointer(op) {
		return // it was refused, and sent on to a child
	}
	switch op := withoutTable(op).(type) {
	case Put:
		m.discardKeys(s, Key(op.Key), 0)
		m.keys[string(op.Key)] = true
	case DeleteRange:
		m.discardKeys(s, op.Interval, 0)
	case Drop:
		m.discardKeys(s, allKeys, 0)
		m.loseRules(s, op.Lock)
	case Revoke:
		m.discardKeys(s, allKeys, op.ID)
	case Grant:
		m.leasesLost = true
	case KeepAlive: // its keys would otherwise expire without being listed
		m.leasesLost = true
		m.discardKeys(s, allKeys, op.ID)
	case Replay:
		for _, e := range op.Events {
			m.discard(s, Put{Key: e.KV.Key})
		}
	case Prepare:
		m.discard(s, op.Part)
	case Txn:
		for _, inner := range slices.Concat(op.Then, op.Else) {
			m.discard(s, inner)
		}
	case Access:
		m.discardAccess(s, op)
	}
}

// discardKeys deletes the keys of an interval. Unless lease is 0, it deletes only those of that lease.
func (m *mended) discardKeys(s *store, i Interval, lease int64) {
	m.shift(s.revision)
	m.edited = true
	if s.shard == splitShard {
		return // its children have the keys
	}
	var keys [][]byte
	if lease != 0 {
		keys = s.held(lease)
	} else {
		s.visit(i, s.present(), func(r row) bool {
			keys = append(keys, keyOf(r.stem))
			return true
		})
	}
	for _, key := range keys {
		if r, ok := s.newest(key); ok {
			s.remove(key, r.before())
			m.keys[string(key)] = true
		}
	}
}

func (m *mended) discardAccess(s *store, op Access) {
	switch op.Do {
	case AccessEnable:
		s.enabled = true
	case UserAdd, UserDelete, UserKey, UserGrant, UserRevoke:
		m.loseUser(s, op.User)
	case RoleAdd, RoleDelete, RoleGrant, RoleRevoke:
		m.roles[op.Role] = true
		s.rows.Delete(rulesKey(rulesRole, op.Role))
		s.revokeMissingRoles()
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
	m.accessLost, s.rules = true, s.rules+1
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
	for _, key := range slices.Sorted(maps.Keys(m.keys)) {
		items = append(items, loss.Item{Kind: loss.Key, Key: []byte(key)})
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

package kv

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// As is an operation on behalf of a user. Who signs its request must have logged in as
// the user, hold the user's key, or have the delegate right.
type As struct {
	User string
	// Salt is the secret of the login (boundlogin.go). Before protocol version 9 it is the salt of the
	// password that the user must still have, or one from a SingleUseLogin, or zero for whichever it is.
	Salt [16]byte
	Op   // any but an As
}

// Access is an operation on the access rules of a keyspace: users have roles, roles
// permissions. They are etcd's, and so is what each may do: see judge. Each Verb says
// which fields it looks at; the others are empty.
type Access struct {
	Do         Verb
	User, Role string // at most MaxName bytes
	Permission
	Secret
	Signature [auth.SignatureSize]byte
}

// Permission is what a role may do with the keys of an interval.
type Permission struct {
	Interval
	Read, Write bool
}

// Secret is what a keyspace knows of a user's password: the key that was made of it
// with the salt (client.NewSecret). A user may also have the key of a client. Without a
// key nobody can act for the user.
type Secret struct {
	Key  auth.PublicKey
	Salt [16]byte
}

// Verb is what an Access does.
type Verb uint8

// The verbs.
const (
	AccessStatus  Verb = iota // tell whether the rules are in force
	AccessEnable              // wants a user root that has the role root
	AccessDisable             // what the rules say is kept
	AccessCheck               // do nothing, unless refused: the user needs Role, if it is given, and Permission, if it has a key; see also CheckAdmin

	UserAdd    // with Secret
	UserDelete // ends its logins
	UserKey    // replaces Secret, which ends its logins
	UserGet    // tell its roles
	UserList
	UserGrant // Role
	UserRevoke

	RoleAdd
	RoleDelete
	RoleGet // tell its permissions
	RoleList
	RoleGrant  // Permission
	RoleRevoke // the one of Permission's interval

	LoginSalt // tell the user's salt; from protocol 3 on, refuse a wrong Signature
	Login     // with Signature of LoginStatement by the user's key; it can be replayed, so protocol 9 refuses it
	Logout    // from protocol 9 on, within an As that has the login's secret

	LoginList // tell the users who have a login; it needs protocol 8
	LogoutAll // end the user's logins at all clients; it needs protocol 8

	LoginRenew // within an As: start the LoginLifetime of its login again; it needs protocol 9

	verbs
)

// AccessReply answers Access.
type AccessReply struct {
	Enabled     bool         // of AccessStatus and AccessCheck; see also SingleUseLogin
	Rules       int64        // likewise: grows with each change of the rules
	Names       []string     // of UserGet, UserList, RoleList and LoginList, ascending
	Permissions []Permission // of RoleGet, in ascending order of their intervals
	Salt        [16]byte     // of LoginSalt; see also LoginPolicy
}

// Root is the role that may do everything, and the user that must have it.
const Root = "root"

// LoginStatement is what a user's key signs to let a client act for the user in a
// keyspace. No message of the protocol begins like it.
func LoginStatement(keyspace []byte, client auth.PublicKey, user string) []byte {
	b := append([]byte("tagma login 1\x00"), client[:]...)
	b = append(append(b, byte(len(keyspace)), byte(len(keyspace)>>8)), keyspace...)
	return append(b, user...)
}

// judge is the one place that decides whether a granted operation may be done, while the rules
// are in force, by a client that says for whom it acts. It returns the operation itself.
// As in etcd, who has the role root may do everything.
func (s *store) judge(op Op) (Op, Code) {
	name, salt := "", [16]byte{}
	if as, ok := op.(As); ok {
		name, salt, op = as.User, as.Salt, as.Op
	}
	delegated := protocol.Has(s.protocol, protocol.SharedLogins) && (salt == DelegatedSalt() || s.delegate && salt == [16]byte{})
	if delegated && !s.delegate {
		name = ""
	}
	access, ok := op.(Access)
	_, limits := op.(GetLimits)
	_, header := op.(GetShard)
	open := limits || header || ok && access.Do.open()
	switch {
	case !s.enabled || open && name == "":
		return op, CodeOK
	case name == "":
		return op, CodeNoUser
	}
	s.userName = name
	s.author.User, s.author.Delegated = name, delegated
	u, ok := readUser(s.rows, name)
	switch {
	case delegated && !ok && !open:
		return op, CodeDenied
	case !delegated && (!ok || !s.speaksFor(u, salt)):
		return op, CodeNotLoggedIn
	case open || u.has(Root):
		return op, CodeOK
	}
	if s.rights, s.left = s.rightsOf(u), s.allowance(maxTxnRows); s.rights == nil {
		return op, CodeTooManyRules
	}
	switch allowed := s.allows(u, op); {
	case s.left < 0:
		return op, CodeTooManyRows
	case !allowed:
		return op, CodeDenied
	}
	s.left = boundless
	return op, CodeOK
}

// open reports whether a verb needs no user.
func (v Verb) open() bool { return v == AccessStatus || v.signsIn() }

// signsIn reports whether a verb belongs to a client's own login.
func (v Verb) signsIn() bool { return v == LoginSalt || v == Login || v == Logout }

// asks reports whether a verb writes nothing.
func (v Verb) asks() bool {
	switch v {
	case AccessStatus, AccessCheck, UserGet, UserList, RoleGet, RoleList, LoginSalt, LoginList:
		return true
	}
	return false
}

// allows is what a user may do without the role root.
func (s *store) allows(u user, op Op) bool {
	switch op := op.(type) {
	case Put:
		return s.allowsPut(op)
	case DeleteRange:
		return s.rights.write.cover(op.Interval) && (!op.PrevKV || s.rights.read.cover(op.Interval))
	case Range:
		return s.rights.read.cover(op.Interval)
	case Txn:
		for _, c := range op.Compares {
			if !s.rights.read.cover(c.Interval) {
				return false
			}
		}
		may := func(o Op) bool { return !s.allows(u, o) }
		return !slices.ContainsFunc(op.Then, may) && !slices.ContainsFunc(op.Else, may)
	case Queue:
		return s.allows(u, op.asTxn())
	case InTurn:
		return s.allows(u, op.Op)
	case Prepare:
		return s.allows(u, op.Part)
	case TableLease:
		return s.lacksCopy(op) || s.allows(u, op.Op)
	case ReadPart:
		return s.allows(u, op.Part)
	case Scan:
		return s.allows(u, op.Op)
	case Barrier:
		return s.rights.read.cover(op.Keys)
	case GetHistory, GetRetention: // they name no key
		return true
	case ChangeLog:
		return s.rights.read.cover(op.Keys)
	case Versions:
		return s.rights.read.cover(Key(op.Key))
	case Pause:
		return s.rights.read.cover(allKeys)
	case Grant, Changes, KeyChanges, Leases: // of the last three rights leave out, or refuse, what they find
		return true
	case Revoke:
		return s.allowsLease(op.ID, s.rights.write)
	case KeepAlive:
		return s.allowsLease(op.ID, s.rights.write)
	case LeaseKeys:
		return s.allowsLease(op.ID, s.rights.read)
	case TimeToLive:
		return !op.Keys || s.allowsLease(op.ID, s.rights.read)
	case Access:
		switch op.Do {
		case AccessCheck:
			return (op.Role == "" || u.has(op.Role)) && (len(op.Key) == 0 || s.rights.has(op.Permission))
		case UserGet:
			return op.User == u.name
		case RoleGet:
			return u.has(op.Role)
		}
	}
	return false
}

// allowsPut wants the lease's other keys to be the user's as well, who could not end it
// otherwise.
func (s *store) allowsPut(op Put) bool {
	key := Interval{Key: op.Key}
	return s.rights.write.cover(key) && (!op.PrevKV || s.rights.read.cover(key)) &&
		(op.Lease == 0 || s.allowsLease(op.Lease, s.rights.write))
}

// allowsLease reports whether all keys of a lease are among some. Mostly all that lie
// between the first and the last are. An operation asks with the same keys each time, and
// often for the same lease.
func (s *store) allowsLease(id int64, among spans) bool {
	if s.rights.lease != id || !s.rights.leased {
		s.rights.lease, s.rights.leased = id, s.holdsAll(id, among)
	}
	return s.rights.leased
}

// leaseSpan is the smallest interval that contains the keys of a lease.
func (s *store) leaseSpan(id int64) (all Interval) {
	lo := heldKey(id, nil)
	hi := Prefix(lo).End
	s.rows.Scan(lo, hi, func(row, _ []byte) bool {
		all.Key = bytes.Clone(row[len(lo):])
		return false
	})
	s.rows.ScanBack(lo, hi, func(row, _ []byte) bool {
		all.End = append(bytes.Clone(row[len(lo):]), 0)
		return false
	})
	return all
}

func (s *store) holdsAll(id int64, among spans) bool {
	if all := s.leaseSpan(id); all.Key == nil || among.cover(all) {
		return true
	}
	allowed := true
	s.eachHeld(id, nil, func(key []byte) bool {
		s.left--
		allowed = s.left >= 0 && among.cover(Interval{Key: key})
		return allowed
	})
	return allowed
}

// rights are the keys that a user may read and write.
type rights struct {
	read, write spans
	lease       int64 // that was looked at last
	leased      bool  // all its keys are the user's
}

// maxRights is how many permissions of a user count, in the order of the roles,
// under protocol 1.
const maxRights = 1 << 12

// maxRightsBytes bounds the encoded permissions of a user from protocol 2.
const maxRightsBytes = 1 << 20

// What takes as long as a scan over so many rows.
const (
	rightRows = 4   // to read and sort a permission
	loginRows = 512 // to check a signature
)

// rightsOf returns nil if the user has too many permissions.
func (s *store) rightsOf(u user) *rights {
	var r rights
	size := 0
roles:
	for _, name := range u.roles {
		for _, p := range readRole(s.rows, name) {
			size += 4 + len(p.Key) + 4 + len(p.End) + 2
			if size > maxRightsBytes || !protocol.Has(s.protocol, protocol.LargeOperations) && len(r.read)+len(r.write) >= maxRights {
				break roles
			}
			if p.Read {
				r.read = append(r.read, p.span())
			}
			if p.Write {
				r.write = append(r.write, p.span())
			}
		}
	}
	machine.Pay(s.rows, rightRows*(len(r.read)+len(r.write)))
	if size > maxRightsBytes {
		return nil
	}
	r.read, r.write = r.read.merged(), r.write.merged()
	return &r
}

func (r *rights) has(p Permission) bool {
	return (!p.Read || r.read.cover(p.Interval)) && (!p.Write || r.write.cover(p.Interval))
}

// span is an interval as its first key and the first one beyond, nil if there is none.
type span struct{ lo, hi []byte }

func (i Interval) span() span {
	switch {
	case i.single():
		return span{i.Key, append(slices.Clip(i.Key), 0)}
	case i.open():
		return span{i.Key, nil}
	}
	return span{i.Key, i.End}
}

// spans are disjoint and ascending once merged, with a gap between any two.
type spans []span

func (list spans) merged() spans {
	slices.SortFunc(list, func(a, b span) int { return bytes.Compare(a.lo, b.lo) })
	var out spans
	for _, next := range list {
		last := len(out) - 1
		switch {
		case last < 0 || out[last].hi != nil && bytes.Compare(out[last].hi, next.lo) < 0:
			out = append(out, next)
		case next.hi == nil || out[last].hi != nil && bytes.Compare(out[last].hi, next.hi) < 0:
			out[last].hi = next.hi
		}
	}
	return out
}

// cover reports whether an interval lies in one of the spans.
func (list spans) cover(i Interval) bool {
	want := i.span()
	at, found := slices.BinarySearchFunc(list, want.lo, func(s span, key []byte) int { return bytes.Compare(s.lo, key) })
	if !found {
		at--
	}
	if at < 0 {
		return false
	}
	hi := list[at].hi
	return hi == nil || want.hi != nil && bytes.Compare(want.lo, hi) < 0 && bytes.Compare(want.hi, hi) <= 0
}

package kv

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Bounds of access rules. What they allow is looked at for each operation.
const (
	MaxName  = 128     // bytes of the name of a user or role
	maxNames = 1 << 12 // users, and roles
	maxRoles = 32      // of a user
	maxRules = 1 << 14 // bytes of a role's permissions
)

// The same limits from protocol 2 on.
const (
	maxRolesRaised = 256
	maxRulesRaised = 256 << 10
)

// ruleLimits returns maxRoles and maxRules, which protocol 2 raises.
func (s *store) ruleLimits() (roles, bytes int) {
	if !protocol.Has(s.protocol, protocol.LargeOperations) {
		return maxRoles, maxRules
	}
	return maxRolesRaised, maxRulesRaised
}

// Rows of access rules. Names stand after their length, a byte.
//
//	user   8 1 name        → key 32, salt 16, count 2, roles
//	role   8 2 name        → count 2, permissions
//	login  9 name client 32 → its term (loginexpiry.go): the client may act for the user
//
// Whether they are in force stands in the head.
const (
	rulesUser = 1
	rulesRole = 2
)

func rulesKey(kind byte, name string) []byte { return append([]byte{tagRules, kind}, name...) }

func loginKey(user string, client []byte) []byte {
	return append(append([]byte{tagLogin, byte(len(user))}, user...), client...)
}

// user is a user's row.
type user struct {
	name string
	Secret
	roles []string // ascending
}

func (u user) has(role string) bool {
	_, found := slices.BinarySearch(u.roles, role)
	return found
}

func readUser(rows machine.Rows, name string) (u user, ok bool) {
	value, ok := rows.Get(rulesKey(rulesUser, name))
	if !ok {
		return u, false
	}
	return decodeUser(name, value), true
}

func decodeUser(name string, value []byte) user {
	d := decoder{Reader: wire.NewReader(value)}
	u := user{name: name, Secret: d.secret(), roles: d.names()}
	if d.Done() != nil {
		panic("kv: a user's row is damaged")
	}
	return u
}

func (u user) write(rows machine.Rows) {
	var w wire.Writer
	u.Secret.encode(&w)
	encodeNames(&w, u.roles)
	rows.Set(rulesKey(rulesUser, u.name), w.B)
}

// readRole is nil for a role that does not exist, or may do nothing.
func readRole(rows machine.Rows, name string) []Permission {
	value, ok := rows.Get(rulesKey(rulesRole, name))
	if !ok {
		return nil
	}
	d := decoder{Reader: wire.NewReader(value)}
	list := d.permissions()
	if d.Done() != nil {
		panic("kv: a role's row is damaged")
	}
	return list
}

func (s *store) writeRole(name string, list []Permission) bool {
	var w wire.Writer
	encodePermissions(&w, list)
	if _, limit := s.ruleLimits(); len(w.B) > limit {
		return false
	}
	s.rows.Set(rulesKey(rulesRole, name), w.B)
	return true
}

// speaksFor reports whether who asks may act for a user. A client may serve several who
// know passwords of the user: a login with the present one says nothing for the others.
func (s *store) speaksFor(u user, salt [16]byte) bool {
	if s.bindsLogins() {
		logins := s.loginsOf(u.name)
		s.login, s.period = HashLogin(salt), logins.period
		_, ok := logins.find(s.login)
		ownKey := s.client == u.Key && s.acceptsSalt(u, salt)
		return ok || s.loggedIn || ownKey
	}
	if !s.acceptsSalt(u, salt) {
		return false
	}
	_, ok := s.logins().find(loginKey(u.name, s.client[:]))
	return ok || s.client == u.Key || s.loggedIn
}

// logoutAll ends all logins of a user.
func (s *store) logoutAll(user string) {
	s.observeLogout(user, nil)
	var logins [][]byte
	lo := loginKey(user, nil)
	s.rows.Scan(lo, Prefix(lo).End, func(row, _ []byte) bool {
		logins = append(logins, bytes.Clone(row))
		return true
	})
	for _, row := range logins {
		s.logins().remove(row)
	}
}

// names are those of all users, or roles.
func (s *store) names(kind byte) (names []string) {
	s.rows.Scan([]byte{tagRules, kind}, []byte{tagRules, kind + 1}, func(row, _ []byte) bool {
		names = append(names, string(row[2:]))
		return true
	})
	return names
}

func (s *store) exists(kind byte, name string) bool {
	_, ok := s.rows.Get(rulesKey(kind, name))
	return ok
}

// access does what judge has allowed. Order and choice of the codes are etcd's.
func (s *store) access(op Access) (Reply, Code) {
	switch op.Do {
	case AccessStatus, AccessCheck:
		return AccessReply{Enabled: s.enabled, Rules: s.rules + 1}.withLoginPolicy(s.loginPolicy), CodeOK
	case AccessEnable, AccessDisable:
		return AccessReply{}, s.enable(op.Do == AccessEnable)
	case UserList:
		return AccessReply{Names: s.names(rulesUser)}, CodeOK
	case RoleList:
		return AccessReply{Names: s.names(rulesRole)}, CodeOK
	case LoginList:
		if s.bindsLogins() {
			return AccessReply{Names: slices.DeleteFunc(s.names(rulesUser), s.loginsOf("").noneOf)}, CodeOK
		}
		return AccessReply{Names: slices.DeleteFunc(s.names(rulesUser), s.logins().noneOf)}, CodeOK
	case UserAdd:
		return AccessReply{}, s.add(op)
	case RoleAdd, RoleDelete, RoleGet, RoleGrant, RoleRevoke:
		return s.role(op)
	}
	return s.user(op)
}

func (s *store) enable(on bool) Code {
	if on == s.enabled {
		return CodeOK
	}
	if on && s.permanent {
		return CodePermanent
	}
	if root, ok := readUser(s.rows, Root); on && (!ok || root.Key == auth.PublicKey{} && !s.delegate) {
		return CodeNoRoot
	} else if on && !root.has(Root) {
		return CodeRootWithoutRole
	}
	if s.enabled = on; !on {
		s.rules++
		s.endAuthPeriod()
	}
	return CodeOK
}

// add makes a user.
func (s *store) add(op Access) Code {
	switch {
	case op.User == "":
		return CodeNoUser
	case s.exists(rulesUser, op.User):
		return CodeUserExists
	case op.Key != auth.PublicKey{} && auth.CheckKey(op.Key) != nil:
		return CodeMalformed
	case len(s.names(rulesUser)) >= maxNames:
		return CodeTooManyRules
	}
	s.rules++
	user{name: op.User, Secret: op.Secret}.write(s.rows)
	return CodeOK
}

// user does what concerns one that must exist.
func (s *store) user(op Access) (Reply, Code) {
	u, ok := readUser(s.rows, op.User)
	own := op.User == Root && s.enabled
	switch {
	case op.Do.signsIn() && !s.enabled && (op.Do != Logout || !protocol.Has(s.protocol, protocol.Logouts)):
		return nil, CodeAccessDisabled
	case op.Do.signsIn() && (!ok || u.Key == auth.PublicKey{}):
		return nil, CodeLoginFailed
	case own && (op.Do == UserDelete || op.Do == UserRevoke && op.Role == Root):
		return nil, CodeNeedsRoot
	case !ok:
		return nil, CodeUserNotFound
	}
	switch op.Do {
	case LoginSalt:
		if protocol.Has(s.protocol, protocol.SignedLogins) && op.Signature != [auth.SignatureSize]byte{} && !s.signedLogin(u, op) {
			return nil, CodeLoginFailed
		}
		return AccessReply{Salt: u.Salt}, CodeOK
	case Login:
		if !s.signedLogin(u, op) {
			return nil, CodeLoginFailed
		}
		if s.refusesLegacyLogins() {
			return nil, CodeDenied
		}
		s.logins().add(loginKey(u.name, s.client[:]), s.logins().newTerm())
		return AccessReply{}, CodeOK
	case Logout:
		s.observeLogout(u.name, s.client[:])
		s.logins().remove(loginKey(u.name, s.client[:]))
		return AccessReply{}, CodeOK
	case LogoutAll:
		s.logoutAll(u.name)
		return AccessReply{}, CodeOK
	case UserGet:
		return AccessReply{Names: u.roles}, CodeOK
	}
	return AccessReply{}, s.alter(u, op)
}

func (s *store) refusesLegacyLogins() bool { return s.loginPolicy.SingleUseOnly || s.bindsLogins() }

// signedLogin reports whether the user's key has signed a login for this client.
func (s *store) signedLogin(u user, op Access) bool {
	machine.Pay(s.rows, loginRows)
	return auth.Ed25519{}.Verify(u.Key, LoginStatement(s.keyspace, s.client, u.name), op.Signature[:])
}

// alter changes a user.
func (s *store) alter(u user, op Access) Code {
	switch op.Do {
	case UserDelete:
		s.rules++
		s.rows.Delete(rulesKey(rulesUser, u.name))
		s.logoutAll(u.name)
		return CodeOK
	case UserKey:
		switch {
		case u.name == Root && s.enabled && op.Key == auth.PublicKey{}:
			return CodeNeedsRoot
		case op.Key != auth.PublicKey{} && auth.CheckKey(op.Key) != nil:
			return CodeMalformed
		}
		if (u.Key != auth.PublicKey{}) { // else it was made without one for good
			u.Secret = op.Secret
		}
		s.logoutAll(u.name)
	case UserGrant:
		at, found := slices.BinarySearch(u.roles, op.Role)
		switch limit, _ := s.ruleLimits(); {
		case op.Role != Root && !s.exists(rulesRole, op.Role):
			return CodeRoleNotFound
		case found:
			return CodeOK
		case len(u.roles) == limit, s.hasAllowance() && s.userBytes()+len(op.Role) > maxUserBytes:
			return CodeTooManyRules
		}
		u.roles = slices.Insert(u.roles, at, op.Role)
	case UserRevoke:
		if !u.has(op.Role) {
			return CodeRoleNotGranted
		}
		u.roles = without(u.roles, op.Role)
	}
	u.write(s.rows)
	s.rules++
	return CodeOK
}

func without(roles []string, role string) []string {
	return slices.DeleteFunc(slices.Clone(roles), func(r string) bool { return r == role })
}

// role does what concerns a role.
func (s *store) role(op Access) (Reply, Code) {
	if op.Do == RoleAdd {
		return AccessReply{}, s.addRole(op.Role)
	}
	if op.Do == RoleGrant && !op.valid() || op.Do == RoleDelete && op.Role == Root && s.enabled {
		return nil, CodeNeedsRoot
	}
	if !s.exists(rulesRole, op.Role) {
		return nil, CodeRoleNotFound
	}
	list := readRole(s.rows, op.Role)
	at, found := slices.BinarySearchFunc(list, op.Permission, func(a, b Permission) int {
		return cmp.Or(bytes.Compare(a.Key, b.Key), bytes.Compare(a.End, b.End))
	})
	switch op.Do {
	case RoleGet:
		return AccessReply{Permissions: list}, CodeOK
	case RoleDelete:
		s.deleteRole(op.Role)
		return AccessReply{}, CodeOK
	case RoleRevoke:
		if !found {
			return nil, CodeNotGranted
		}
		list = slices.Delete(list, at, at+1)
	case RoleGrant:
		if found {
			list[at] = op.Permission
		} else {
			list = slices.Insert(list, at, op.Permission)
		}
	}
	if !s.writeRole(op.Role, list) {
		return nil, CodeTooManyRules
	}
	s.rules++
	return AccessReply{}, CodeOK
}

// valid reports whether a permission is of an interval that has keys.
func (p Permission) valid() bool { return len(p.Key) > 0 && !p.Empty() && (p.Read || p.Write) }

func (s *store) addRole(name string) Code {
	switch {
	case name == "":
		return CodeNoRole
	case s.exists(rulesRole, name):
		return CodeRoleExists
	case len(s.names(rulesRole)) >= maxNames:
		return CodeTooManyRules
	}
	s.rules++
	s.writeRole(name, nil)
	return CodeOK
}

func (op As) encode(w *wire.Writer) {
	if op.Salt == [16]byte{} {
		w.U8(opAs)
	} else {
		w.U8(opAsOf)
		w.Raw(op.Salt[:])
	}
	w.Bytes([]byte(op.User))
	op.Op.encode(w)
}

func (op Access) encode(w *wire.Writer) {
	w.U8(opAccess)
	w.U8(uint8(op.Do))
	w.Bytes([]byte(op.User))
	w.Bytes([]byte(op.Role))
	op.Permission.encode(w)
	op.Secret.encode(w)
	w.Raw(op.Signature[:])
}

func (p Permission) encode(w *wire.Writer) {
	p.Interval.encode(w)
	w.Bool(p.Read)
	w.Bool(p.Write)
}

func (x Secret) encode(w *wire.Writer) {
	w.Raw(x.Key[:])
	w.Raw(x.Salt[:])
}

func encodeNames(w *wire.Writer, names []string) {
	w.U16(uint16(len(names)))
	for _, name := range names {
		w.Bytes([]byte(name))
	}
}

func encodePermissions(w *wire.Writer, list []Permission) {
	w.U16(uint16(len(list)))
	for _, p := range list {
		p.encode(w)
	}
}

func (r AccessReply) encode(w *wire.Writer) {
	w.U8(opAccess)
	w.Bool(r.Enabled)
	w.I64(r.Rules)
	encodeNames(w, r.Names)
	encodePermissions(w, r.Permissions)
	w.Raw(r.Salt[:])
}

func (d *decoder) as(salted bool) Op {
	var op As
	if salted {
		if copy(op.Salt[:], d.Raw(len(op.Salt))); op.Salt == [16]byte{} {
			d.Fail()
		}
	}
	op.User = d.name()
	op.Op = d.opOf(d.U8())
	return op
}

func (d *decoder) access() Access {
	do := Verb(d.enum(uint8(verbs - 1)))
	if do > Logout {
		d.require(protocol.Logouts)
	}
	if do == LoginRenew {
		d.require(protocol.BoundLogins)
	}
	op := Access{Do: do, User: d.name(), Role: d.name(), Permission: d.permission(), Secret: d.secret()}
	copy(op.Signature[:], d.Raw(len(op.Signature)))
	return op
}

func (d *decoder) name() string {
	name := d.Bytes(MaxOp)
	if len(name) > MaxName {
		d.refuse(CodeTooManyRules)
	}
	return string(name)
}

func (d *decoder) names() (names []string) {
	for range d.Count(maxNames, 4) {
		names = append(names, d.name())
	}
	return names
}

// permission reads one whose interval may be missing.
func (d *decoder) permission() Permission {
	p := Permission{Interval: Interval{Key: d.Bytes(MaxOp), End: d.Bytes(MaxOp)}, Read: d.Bool(), Write: d.Bool()}
	if max(len(p.Key), len(p.End)) > maxBound {
		d.refuse(CodeKeyTooLarge)
	}
	return p
}

func (d *decoder) permissions() (list []Permission) {
	for range d.Count(maxCount, 4+4+2) {
		list = append(list, d.permission())
	}
	return list
}

func (d *decoder) secret() (x Secret) {
	copy(x.Key[:], d.Raw(len(x.Key)))
	copy(x.Salt[:], d.Raw(len(x.Salt)))
	return x
}

func (d *decoder) accessReply() Reply {
	r := AccessReply{Enabled: d.Bool(), Rules: d.I64(), Names: d.names(), Permissions: d.permissions()}
	copy(r.Salt[:], d.Raw(len(r.Salt)))
	return r
}

package restore

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// The rows of the key-value machine that decide who has access (kv/rows.go, users.go, token.go, loginexpiry.go,
// boundlogin.go, challenges.go, authperiod.go, shard.go and drop.go).
// Their layout is frozen, because released clients repeat verified reads on them.
const (
	tagHead  = 1
	tagRules = 8
	tagLogin = 9

	rulesUser        = 1
	rulesToken       = 3
	rulesTokenExpiry = 4
	rulesLoginExpiry = 5
	rulesChallenges  = 6
	rulesPeriod      = 7

	headRevisions = 3*8 + 4 // bytes, which the count of rule changes and the switch for authentication follow
	maxHead       = headRevisions + 8 + 1
	keyBytes      = len(auth.PublicKey{})
	secretBytes   = keyBytes + 16
	termBytes     = 8 + 8               // of a login: its generation, and its end or 0
	boundBytes    = termBytes + 4*8 + 1 // of a login with a secret, which always has an end

	// The count of rule changes also has these marks.
	markShard        = 3 << 60 // the bits that tell the kind of shard
	markSplit        = 2 << 60 // that kind has split; its switch is always on
	markSplitEnabled = 1 << 59 // the real switch of such a shard
	markLocked       = 1 << 62 // the keyspace was deleted, and refuses everybody
)

var headKey = []byte{tagHead}

// unusedRevisions begins the head of a keyspace that never had a key: its revision is 1, and its compacted revision -1.
var unusedRevisions = [headRevisions]byte{7: 1, 255, 255, 255, 255, 255, 255, 255, 255}

func userKey(name string) []byte { return append([]byte{tagRules, rulesUser}, name...) }

// isToken and isLogin check the whole form, because a machine that extends kv has rows of its own.
func isToken(key []byte) bool {
	return len(key) > 2 && key[0] == tagRules && ((key[1] == rulesToken && len(key) == 2+keyBytes) || (key[1] == rulesTokenExpiry && len(key) == 2+8+keyBytes))
}

func isLogin(key, value []byte) bool {
	return len(key) > 2 && key[0] == tagLogin && len(key) == 2+int(key[1])+keyBytes && (len(value) == 0 || len(value) == termBytes)
}

func isBoundLogin(key, value []byte) bool {
	return len(key) > 2 && key[0] == tagLogin && len(key) == 2+int(key[1])+keyBytes+len(kv.LoginHash{}) && len(value) == boundBytes
}

func isChallenge(key []byte) bool {
	return len(key) == 2+keyBytes && key[0] == tagRules && key[1] == rulesChallenges
}

// expires reports whether a row belongs to a token, a challenge, or a login with an end. No restore keeps
// these: their times are of another lease clock, on which they may not have expired yet, and a challenge
// may have been used since.
func expires(key, value []byte) bool {
	isLoginExpiry := len(key) == 2+8+sha256.Size && key[0] == tagRules && key[1] == rulesLoginExpiry
	isLoginWithEnd := isLogin(key, value) && len(value) == termBytes && binary.BigEndian.Uint64(value[8:]) != 0
	return isToken(key) || isChallenge(key) || isLoginExpiry || isLoginWithEnd || isBoundLogin(key, value)
}

// withoutLogins is the usual accessFilter.
func withoutLogins(_ string, saved machine.Rows) rowSource {
	return func(yield func(key, value []byte) bool) {
		saved.Scan(nil, nil, func(key, value []byte) bool { return expires(key, value) || isLogin(key, value) || yield(key, value) })
	}
}

// accessRows are the users, roles and logins of one keyspace.
type accessRows struct {
	keyspace string
	head     []byte              // empty if it has none
	rows     control.RestorePage // ascending
}

// keptAccess is the access that the keyspaces of a plan get in place of the backup's.
type keptAccess []accessRows

// rows is an accessFilter.
func (all keptAccess) rows(name string, saved machine.Rows) rowSource {
	if at := slices.IndexFunc(all, func(a accessRows) bool { return a.keyspace == name }); at >= 0 {
		return all[at].onto(saved)
	}
	return withoutLogins(name, saved)
}

func readAccess(keyspace string, rows machine.Rows) accessRows {
	head, _ := rows.Get(headKey)
	a := accessRows{keyspace: keyspace, head: bytes.Clone(head)}
	rows.Scan([]byte{tagRules}, []byte{tagLogin + 1}, func(key, value []byte) bool {
		if !expires(key, value) {
			a.rows = append(a.rows, control.RestoreRow{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		}
		return true
	})
	return a
}

// hashAccess returns what the group computes for directory.SameAccess.
func hashAccess(rows machine.Rows) (sum wire.Digest) {
	for from, more := []byte(nil), true; more; more = len(from) > 0 {
		from, sum = kv.Machine{}.HashAccess(rows, from, sum)
	}
	return sum
}

// counter returns the count of rule changes with its marks.
func (a accessRows) counter() uint64 {
	if len(a.head) != maxHead {
		return 0
	}
	return binary.BigEndian.Uint64(a.head[headRevisions:])
}

func (a accessRows) changes() uint64 { return a.counter() &^ (markShard | markSplitEnabled) }

func (a accessRows) locked() bool { return a.changes() == markLocked }

// hasRules reports whether the keyspace ever had a user or a role.
func (a accessRows) hasRules() bool { return a.changes() > 0 && !a.locked() }

func (a accessRows) enabled() bool {
	if a.counter()&markShard == markSplit {
		return a.counter()&markSplitEnabled != 0
	}
	return a.hasRules() && a.head[maxHead-1] != 0
}

// headFor returns a saved head with this count of rule changes and this switch. The saved kind of shard stays.
func (a accessRows) headFor(saved []byte) []byte {
	kind := accessRows{head: saved}.counter() & markShard
	counter, on := a.changes()|kind, byte(0)
	if a.enabled() || kind == markSplit {
		on = 1
	}
	if a.enabled() && kind == markSplit {
		counter |= markSplitEnabled
	}
	head := bytes.Clone(saved[:headRevisions])
	if counter == 0 {
		return head
	}
	return append(binary.BigEndian.AppendUint64(head, counter), on)
}

// movedTo returns the same access for another keyspace, which must not get the revisions of this one.
func (a accessRows) movedTo(keyspace string) accessRows {
	if !a.hasRules() {
		return accessRows{keyspace: keyspace}
	}
	return accessRows{keyspace: keyspace, head: a.headFor(unusedRevisions[:]), rows: a.rows}
}

func (a accessRows) withoutLogins() accessRows {
	a.rows = slices.DeleteFunc(slices.Clone(a.rows), func(r control.RestoreRow) bool { return isLogin(r.Key, r.Value) })
	return a
}

// sameRules ignores logins, and how often authentication was disabled.
func (a accessRows) sameRules(b accessRows) bool {
	rules := func(a accessRows) control.RestorePage {
		return slices.DeleteFunc(slices.Clone(a.rows), func(r control.RestoreRow) bool {
			return r.Key[0] == tagLogin || bytes.Equal(r.Key, []byte{tagRules, rulesPeriod})
		})
	}
	return a.enabled() == b.enabled() && slices.EqualFunc(rules(a), rules(b), func(x, y control.RestoreRow) bool {
		return bytes.Equal(x.Key, y.Key) && bytes.Equal(x.Value, y.Value)
	})
}

// onto yields saved rows with this access in place of theirs.
func (a accessRows) onto(saved machine.Rows) rowSource {
	return func(yield func(key, value []byte) bool) {
		head, more := a.head, true
		if own, ok := saved.Get(headKey); ok {
			head = a.headFor(own)
		} else if len(head) > 0 {
			head = a.headFor(head[:headRevisions])
		}
		emit := func(key, value []byte) bool {
			more = more && yield(key, value)
			return more
		}
		if len(head) > 0 {
			emit(headKey, head)
		}
		saved.Scan([]byte{tagHead + 1}, []byte{tagRules}, emit)
		for _, r := range a.rows {
			emit(r.Key, r.Value)
		}
		saved.Scan([]byte{tagLogin + 1}, nil, emit)
	}
}

// shardKind reports whether rows have a shard's header, and whether that shard has split.
func shardKind(rows machine.Rows) (isShard, hasSplit bool) {
	raw, _ := rows.Get(headerKey)
	h, ok := shard.Decode(raw)
	return ok, ok && h.IsPointer()
}

// returningRights describes the access that saved rows give and the present ones do not.
func returningRights(saved, present machine.Rows) (rights []string) {
	if _, hasSplit := shardKind(saved); hasSplit { // it serves no key
		return nil
	}
	if readAccess("", present).enabled() && !readAccess("", saved).enabled() {
		rights = append(rights, "access without authentication")
	}
	saved, present = unguarded(saved), unguarded(present)
	both := func(op kv.Access) (was, is kv.AccessReply) { // what does not exist has an empty reply
		was, _ = ask[kv.AccessReply](saved, op)
		is, _ = ask[kv.AccessReply](present, op)
		return was, is
	}
	users, _ := both(kv.Access{Do: kv.UserList})
	for _, user := range users.Names {
		if secret := secretOf(present, user); secret == "" {
			rights = append(rights, fmt.Sprintf("user %q", user))
		} else if secret != secretOf(saved, user) {
			rights = append(rights, fmt.Sprintf("the earlier password of user %q", user))
		}
		was, is := both(kv.Access{Do: kv.UserGet, User: user})
		for _, role := range was.Names {
			if !slices.Contains(is.Names, role) {
				rights = append(rights, fmt.Sprintf("role %q of user %q", role, user))
			}
		}
	}
	roles, _ := both(kv.Access{Do: kv.RoleList})
	for _, role := range roles.Names {
		was, is := both(kv.Access{Do: kv.RoleGet, Role: role})
		have := grantsOf(role, is.Permissions)
		rights = append(rights, slices.DeleteFunc(grantsOf(role, was.Permissions), func(grant string) bool { return slices.Contains(have, grant) })...)
	}
	return rights
}

// secretOf is empty for a user that does not exist.
func secretOf(rows machine.Rows, user string) string {
	value, _ := rows.Get(userKey(user))
	return string(value[:min(len(value), secretBytes)])
}

func grantsOf(role string, permissions []kv.Permission) (grants []string) {
	for _, p := range permissions {
		keys := fmt.Sprintf("%q", p.Key)
		if len(p.End) > 0 {
			keys = fmt.Sprintf("[%q, %q)", p.Key, p.End)
		}
		if p.Read {
			grants = append(grants, fmt.Sprintf("read access of role %q to %s", role, keys))
		}
		if p.Write {
			grants = append(grants, fmt.Sprintf("write access of role %q to %s", role, keys))
		}
	}
	return grants
}

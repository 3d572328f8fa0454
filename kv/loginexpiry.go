package kv

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// Unordered reads have no clock, so a login expires as a lease does: the group orders a slot
// when it is due, and deletes its row.
//
//	login   9 name client 32           → generation 8, end 8; nothing in generation 0
//	expiry  8 5 end 8 SHA-256(login) 32 → the key of the login row
const (
	rulesLoginExpiry = 5

	loginTermBytes = 8 + 8
	loginSweep     = 256 // logins of one keyspace that expire in one slot
)

// loginTerm says how long a login is valid. No later setting extends it.
type loginTerm struct {
	generation int64 // see machine.LoginPolicy
	end        int64 // on the lease clock; 0 is never
}

func decodeLoginTerm(value []byte) loginTerm {
	if len(value) != loginTermBytes && len(value) != boundLoginBytes {
		return loginTerm{}
	}
	r := wire.NewReader(value)
	return loginTerm{r.I64(), r.I64()}
}

func (t loginTerm) encode() []byte {
	var w wire.Writer
	if t != (loginTerm{}) {
		w.I64(t.generation)
		w.I64(t.end)
	}
	return w.B
}

func (t loginTerm) outlasts(other loginTerm) bool {
	return other.end != 0 && (t.end == 0 || t.end > other.end)
}

func loginExpiryPrefix(end int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{tagRules, rulesLoginExpiry}, uint64(end))
}

func loginExpiryKey(end int64, login []byte) []byte {
	sum := sha256.Sum256(login)
	return append(loginExpiryPrefix(end), sum[:]...)
}

// loginTable is the logins of a keyspace during one operation. Its methods take a loginKey.
type loginTable struct {
	rows   machine.Rows
	policy machine.LoginPolicy
	now    int64 // the lease clock; 0 in an unordered read
	bound  bool  // all logins have a secret and an end
}

func (s *store) logins() loginTable { return loginTable{s.rows, s.loginPolicy, s.now, s.bindsLogins()} }

// newTerm is that of a login with a password.
func (l loginTable) newTerm() loginTerm {
	if l.policy.TTLMillis == 0 {
		return loginTerm{generation: l.policy.Generation}
	}
	return loginTerm{l.policy.Generation, l.now + l.policy.TTLMillis}
}

func (l loginTable) valid(t loginTerm) bool {
	return t.generation >= l.policy.Generation && (t.end == 0 || l.now < t.end)
}

// find reads only the login's row, because released clients repeat verified reads.
func (l loginTable) find(login []byte) (t loginTerm, valid bool) {
	value, ok := l.rows.Get(login)
	t = decodeLoginTerm(value)
	return t, ok && l.valid(t)
}

// noneOf reports whether a user has no valid login.
func (l loginTable) noneOf(user string) bool {
	none, lo := true, loginKey(user, nil)
	l.rows.Scan(lo, Prefix(lo).End, func(_, value []byte) bool {
		none = !l.valid(decodeLoginTerm(value))
		return none
	})
	return none
}

// previous is find before a write. Reads count towards a batch's cost, which is frozen for
// the protocol versions that have only generation 0.
func (l loginTable) previous(login []byte) (t loginTerm, valid bool) {
	if l.policy.Generation == 0 && !l.bound {
		return loginTerm{}, false
	}
	return l.find(login)
}

// add never shortens a login, which other callers of a gateway may share.
func (l loginTable) add(login []byte, t loginTerm) {
	old, valid := l.previous(login)
	if valid && old.outlasts(t) {
		return
	}
	l.unschedule(login, old)
	l.rows.Set(login, t.encode())
	if t.end != 0 {
		l.rows.Set(loginExpiryKey(t.end, login), login)
	}
}

func (l loginTable) remove(login []byte) {
	old, _ := l.previous(login)
	l.unschedule(login, old)
	l.rows.Delete(login)
}

func (l loginTable) unschedule(login []byte, t loginTerm) {
	if t.end != 0 {
		l.rows.Delete(loginExpiryKey(t.end, login))
	}
}

// sharedTerm is that of a login with a token. It is the term of the client that shares the
// token, which could otherwise renew its own login without the password.
func (l loginTable) sharedTerm(user string, client auth.PublicKey) loginTerm {
	if t, valid := l.previous(loginKey(user, client[:])); valid {
		return t
	}
	return l.newTerm() // the client has the user's own key
}

func mayHaveExpiringLogins(rows machine.Rows, h head) bool {
	return h.rules > 0 && protocol.Has(machine.ProtocolOf(rows), protocol.LoginExpiry)
}

// orLoginDue returns the earlier of a due time and the first end of a login; 0 is never.
func orLoginDue(rows machine.Rows, h head, due int64) int64 {
	if !mayHaveExpiringLogins(rows, h) {
		return due
	}
	if row, _, ok := rows.First([]byte{tagRules, rulesLoginExpiry}, 8+sha256.Size); ok {
		if end := int64(binary.BigEndian.Uint64(row[2:])); due == 0 || end < due {
			return end
		}
	}
	return due
}

func expireLogins(rows machine.Rows, h head, now int64) {
	if !mayHaveExpiringLogins(rows, h) {
		return
	}
	var expired [][]byte
	rows.Scan(loginExpiryPrefix(0), loginExpiryPrefix(now+1), func(row, login []byte) bool {
		expired = append(expired, bytes.Clone(row), bytes.Clone(login))
		return len(expired) < 2*loginSweep
	})
	for _, row := range expired {
		rows.Delete(row)
	}
}

// LoginPolicy returns the cluster's policy from the reply to an AccessStatus or an AccessCheck.
// It takes the place of the salt, because released clients accept no further field, and so it
// lacks SingleUseOnly.
func (r AccessReply) LoginPolicy() machine.LoginPolicy {
	fields := wire.NewReader(r.Salt[:])
	return machine.LoginPolicy{TTLMillis: fields.I64(), Generation: fields.I64()}
}

func (r AccessReply) withLoginPolicy(p machine.LoginPolicy) AccessReply {
	binary.BigEndian.PutUint64(r.Salt[:], uint64(p.TTLMillis))
	binary.BigEndian.PutUint64(r.Salt[8:], uint64(p.Generation))
	return r
}

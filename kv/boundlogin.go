package kv

import (
	"bytes"
	"crypto/sha256"
	"time"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Many hosts may share a client key, so a login must not belong to the key. From protocol version 9 on,
// it belongs to whoever has its secret:
//
//  1. The client draws a secret, and signs its hash in a SingleUseLogin. The keyspace stores the hash.
//  2. Each As carries the secret as its Salt.
//  3. Reads cannot record use, so the login ends after LoginLifetime unless its holder sends LoginRenew.
//
// For example, a gateway logs root in. A copy of its key then finds no row for any secret that it can guess.
// Logins of earlier versions have shorter keys, so the upgrade ends them. A login also records its authPeriod,
// so disabling authentication ends all logins with one write.
//
//	login  9 name client 32 hash 32 → generation 8, end 8, latest end 8, period 8, began 8, renewed 8, by token 1
const boundLoginBytes = loginTermBytes + 4*8 + 1

// Bounds of logins, from protocol version 9 on.
const (
	// LoginLifetime is how long a login lasts after its last renewal, unless login-ttl ends it sooner.
	LoginLifetime = 7 * 24 * time.Hour
	// MaxLogins is how many logins one user may have at one client key with the password, and as many again
	// with tokens. At that limit, a login with the password replaces one whose renewal is long overdue.
	MaxLogins = 8192
)

// LoginRenewalDelay returns how long the holder of a login waits for its next renewal, given the login's
// age at the last one. The delay grows, so a short-lived program soon gives its place up, and a long-lived one seldom writes.
func LoginRenewalDelay(age time.Duration) time.Duration {
	const shortest, longest = 5 * time.Minute, 24 * time.Hour
	return min(shortest+3*min(max(age, 0), longest), longest)
}

// LoginHash identifies a login without revealing its secret.
type LoginHash [sha256.Size]byte

// HashLogin returns the hash of a login's secret.
func HashLogin(secret [16]byte) LoginHash {
	return sha256.Sum256(append([]byte("tagma login secret 1\x00"), secret[:]...))
}

// boundLogin is the row of a login. Its times are milliseconds on the lease clock.
type boundLogin struct {
	loginTerm
	latestEnd      int64 // which login-ttl has set, and no renewal passes; 0 is none
	period         authPeriod
	began, renewed int64
	byToken        bool // nobody has shown the password for it
}

func decodeBoundLogin(value []byte) (x boundLogin, ok bool) {
	if len(value) != boundLoginBytes {
		return x, false
	}
	r := wire.NewReader(value)
	return boundLogin{loginTerm{r.I64(), r.I64()}, r.I64(), authPeriod(r.U64()), r.I64(), r.I64(), r.Bool()}, true
}

func (x boundLogin) encode() []byte {
	w := wire.Writer{B: x.loginTerm.encode()}
	w.I64(x.latestEnd)
	w.U64(uint64(x.period))
	w.I64(x.began)
	w.I64(x.renewed)
	w.Bool(x.byToken)
	return w.B
}

// fullTerm is the term that the login has if it is renewed in time.
func (x boundLogin) fullTerm() loginTerm { return loginTerm{x.generation, x.latestEnd} }

// abandonedAt is when the holder has let twice the delay of a renewal pass.
func (x boundLogin) abandonedAt() int64 {
	return x.renewed + 2*LoginRenewalDelay(time.Duration(x.renewed-x.began)*time.Millisecond).Milliseconds()
}

// boundLogins is the logins of one user at one client key, during one operation.
type boundLogins struct {
	table  loginTable
	period authPeriod
	prefix []byte // of their rows
}

func (s *store) bindsLogins() bool { return protocol.Has(s.protocol, protocol.BoundLogins) }

func (s *store) loginsOf(user string) boundLogins {
	return boundLogins{s.logins(), s.authPeriod(), loginKey(user, s.client[:])}
}

func (l boundLogins) key(hash LoginHash) []byte {
	return append(l.prefix[:len(l.prefix):len(l.prefix)], hash[:]...)
}

// decode reports whether a row is that of a login that has not ended.
func (l boundLogins) decode(value []byte) (x boundLogin, valid bool) {
	x, ok := decodeBoundLogin(value)
	return x, ok && x.period == l.period && l.table.valid(x.loginTerm)
}

func (l boundLogins) find(hash LoginHash) (x boundLogin, valid bool) {
	value, _ := l.table.rows.Get(l.key(hash))
	return l.decode(value)
}

// renew stores a login with a full lifetime.
func (l boundLogins) renew(hash LoginHash, x boundLogin) {
	key := l.key(hash)
	l.table.remove(key)
	x.renewed, x.end = l.table.now, l.table.now+LoginLifetime.Milliseconds()
	if x.latestEnd != 0 {
		x.end = min(x.end, x.latestEnd)
	}
	l.table.rows.Set(key, x.encode())
	l.table.rows.Set(loginExpiryKey(x.end, key), key)
}

// admission is how a login will be stored.
type admission struct {
	hash     LoginHash
	login    boundLogin
	replaces [][]byte // the rows of logins that have ended, and of at most one that is abandoned
}

// admit writes nothing. It never shortens a login, which other callers of a gateway may share.
func (l boundLogins) admit(op SingleUseLogin, t loginTerm) (_ admission, fits bool) {
	for _, hash := range []LoginHash{op.Previous, op.Hash} {
		if x, valid := l.find(hash); valid {
			if t.outlasts(x.fullTerm()) {
				x.generation, x.latestEnd = t.generation, t.end
			}
			x.byToken = x.byToken && op.usesToken()
			return admission{hash: hash, login: x}, true
		}
	}
	x := boundLogin{loginTerm: loginTerm{generation: t.generation}, latestEnd: t.end, period: l.period, began: l.table.now, byToken: op.usesToken()}
	replaces, fits := l.findPlace(x.byToken)
	return admission{op.Hash, x, replaces}, fits
}

// findPlace returns the rows that a new login replaces. Logins by token are counted apart and replace no
// valid one, so whoever lacks the password can neither end a login nor keep one with the password out.
func (l boundLogins) findPlace(byToken bool) (replaces [][]byte, fits bool) {
	var abandoned []byte
	count, earliest := 0, l.table.now
	l.table.rows.Scan(l.prefix, Prefix(l.prefix).End, func(row, value []byte) bool {
		switch x, valid := l.decode(value); {
		case !valid && len(replaces) < loginSweep:
			replaces = append(replaces, bytes.Clone(row))
		case valid && x.byToken == byToken:
			if count++; !byToken && x.abandonedAt() < earliest {
				abandoned, earliest = append(abandoned[:0], row...), x.abandonedAt()
			}
		}
		return true
	})
	if count < MaxLogins {
		return replaces, true
	}
	return append(replaces, abandoned), abandoned != nil
}

func (l boundLogins) add(a admission) {
	for _, row := range a.replaces {
		l.table.remove(row)
	}
	l.renew(a.hash, a.login)
}

// noneOf reports whether a user has no valid login at any client key.
func (l boundLogins) noneOf(user string) bool {
	none, lo := true, loginKey(user, nil)
	l.table.rows.Scan(lo, Prefix(lo).End, func(_, value []byte) bool {
		_, valid := l.decode(value)
		none = !valid
		return none
	})
	return none
}

// isBoundLogin checks the whole form of a row, because a machine that extends this one has rows of its own.
func isBoundLogin(row, value []byte) bool {
	const suffix = len(auth.PublicKey{}) + len(LoginHash{})
	return len(row) > 2 && row[0] == tagLogin && len(row) == 2+int(row[1])+suffix && len(value) == boundLoginBytes
}

// logInBound is the rest of a SingleUseLogin whose signature is right.
func (s *store) logInBound(u user, op SingleUseLogin, t loginTerm) (Reply, Code) {
	if op.onlyTests() {
		return AccessReply{Enabled: true, Names: []string{u.name}}, CodeOK
	}
	if !op.isBound() || !s.challenges().isOpen(op.Challenge) {
		return nil, CodeLoginFailed
	}
	logins := s.loginsOf(u.name)
	a, fits := logins.admit(op, t)
	if !fits {
		return nil, CodeTooManyLogins
	}
	s.challenges().consume(op.Challenge)
	logins.add(a)
	return AccessReply{Enabled: a.hash != op.Hash, Names: []string{u.name}}, CodeOK
}

// renewLogin runs a LoginRenew.
func (s *store) renewLogin(as As) (Reply, Code) {
	logins, hash := s.loginsOf(as.User), HashLogin(as.Salt)
	x, valid := logins.find(hash)
	if !valid {
		return nil, CodeNotLoggedIn
	}
	logins.renew(hash, x)
	return AccessReply{}, CodeOK
}

// logOutBound runs a Logout. It ends only the login whose secret it has, and succeeds if that has ended already.
func (s *store) logOutBound(as As, name string) (Reply, Code) {
	if !s.exists(rulesUser, name) {
		return nil, CodeLoginFailed
	}
	if as.User == name {
		logins, hash := s.loginsOf(name), HashLogin(as.Salt)
		s.observeLogout(name, append(s.client[:], hash[:]...))
		logins.table.remove(logins.key(hash))
	}
	return AccessReply{}, CodeOK
}

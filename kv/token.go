package kv

import (
	"bytes"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/machine"
)

// ShareLogin, within an As, lets whoever holds the private part of Key log in as
// that user during the next five minutes. Gateways derive the key from a token,
// which the replicas never see. It needs protocol 2.
type ShareLogin struct{ Key auth.PublicKey }

// TokenLogin logs the client in with a key of ShareLogin. The AccessReply has the
// user's name and salt. It needs protocol 2. It can be replayed, so protocol 9 refuses it.
type TokenLogin struct {
	Key       auth.PublicKey
	Signature [auth.SignatureSize]byte // of LoginStatement with an empty user name
}

// DelegatedSalt returns the As.Salt with which a client relies on its delegate
// right alone. Without that right the operation is anonymous, even if the user
// has logged in through the client. It needs protocol 2.
func DelegatedSalt() [16]byte { return [16]byte([]byte("tagma delegation")) }

// Rows of shared logins:
//
//	token   8 3 key 32       → end 8, the user's secret 48, name, the term of the login
//	expiry  8 4 end 8 key 32 → nothing
const (
	rulesToken       = 3
	rulesTokenExpiry = 4

	tokenMillis = 5 * 60 * 1000
	tokenSweep  = 4 // expired tokens removed for each new one
)

func tokenKey(key []byte) []byte { return rulesKey(rulesToken, string(key)) }

func tokenExpiryKey(end int64, key []byte) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{tagRules, rulesTokenExpiry}, uint64(end)), key...)
}

func (s *store) shareLogin(as As, key auth.PublicKey) (Reply, Code) {
	u, ok := readUser(s.rows, as.User)
	if !ok || !s.speaksFor(u, as.Salt) {
		return nil, CodeNotLoggedIn
	}
	machine.Pay(s.rows, loginRows)
	if _, taken := s.rows.Get(tokenKey(key[:])); taken || auth.CheckKey(key) != nil {
		return nil, CodeLoginFailed
	}
	s.sweepTokens()
	var w wire.Writer
	w.I64(s.now + tokenMillis)
	s.tokenSecret(u).encode(&w)
	w.Bytes([]byte(u.name))
	w.Raw(s.sharedTerm(u).encode())
	s.rows.Set(tokenKey(key[:]), w.B)
	s.rows.Set(tokenExpiryKey(s.now+tokenMillis, key[:]), nil)
	return AccessReply{}, CodeOK
}

// sharedTerm is that of a login with a token of the user, for whom the client has just spoken.
func (s *store) sharedTerm(u user) loginTerm {
	if !s.bindsLogins() {
		return s.logins().sharedTerm(u.name, s.client)
	}
	if x, valid := s.loginsOf(u.name).find(s.login); valid {
		return x.fullTerm()
	}
	return s.logins().newTerm() // the client has the user's own key
}

// tokenSecret returns what the row of a token records of its user's secret. Before protocol version 9,
// a copy of a client key could make tokens, so those must not match afterwards.
func (s *store) tokenSecret(u user) Secret {
	x := s.authPeriod().tokenSecret(u.Secret)
	if s.bindsLogins() {
		hash := HashLogin(x.Salt)
		x.Salt = [16]byte(hash[:])
	}
	return x
}

func (s *store) sweepTokens() {
	var expired [][]byte
	lo := tokenExpiryKey(0, nil)
	s.rows.Scan(lo, tokenExpiryKey(s.now+1, nil), func(row, _ []byte) bool {
		expired = append(expired, bytes.Clone(row))
		return len(expired) < tokenSweep
	})
	for _, row := range expired {
		s.rows.Delete(row)
		s.rows.Delete(tokenKey(row[len(lo):]))
	}
}

// findToken returns the user of a valid token, and the term of a login with it. It pays for checking
// a signature if the token has a row.
func (s *store) findToken(key auth.PublicKey) (u user, term loginTerm, ok bool) {
	value, ok := s.rows.Get(tokenKey(key[:]))
	if !ok {
		return u, term, false
	}
	d := decoder{Reader: wire.NewReader(value)}
	end, secret, name := d.I64(), d.secret(), d.name()
	term = decodeLoginTerm(d.Raw(d.Left()))
	if d.Done() != nil {
		panic("kv: a token's row is corrupt")
	}
	machine.Pay(s.rows, loginRows)
	u, ok = readUser(s.rows, name)
	if !ok || end <= s.now || s.tokenSecret(u) != secret || !s.logins().valid(term) {
		return u, term, false
	}
	return u, term, true
}

func (s *store) tokenLogin(op TokenLogin) (Reply, Code) {
	u, term, ok := s.findToken(op.Key)
	if !ok || !(auth.Ed25519{}).Verify(op.Key, LoginStatement(s.keyspace, s.client, ""), op.Signature[:]) {
		return nil, CodeLoginFailed
	}
	if s.refusesLegacyLogins() {
		return nil, CodeDenied
	}
	s.logins().add(loginKey(u.name, s.client[:]), term)
	return AccessReply{Names: []string{u.name}, Salt: u.Salt}, CodeOK
}

// Encode implements Op.
func (op ShareLogin) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op TokenLogin) Encode() []byte { return encoded(op) }

func (op ShareLogin) encode(w *wire.Writer) {
	w.U8(opShareLogin)
	w.Raw(op.Key[:])
}

func (op TokenLogin) encode(w *wire.Writer) {
	w.U8(opTokenLogin)
	w.Raw(op.Key[:])
	w.Raw(op.Signature[:])
}

func (d *decoder) shareLogin() (op ShareLogin) {
	copy(op.Key[:], d.Raw(len(op.Key)))
	return op
}

func (d *decoder) tokenLogin() (op TokenLogin) {
	copy(op.Key[:], d.Raw(len(op.Key)))
	copy(op.Signature[:], d.Raw(len(op.Signature)))
	return op
}

package kv

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/machine"
)

// A login is ordered, so its bytes are in every replica's WAL. The signature of a legacy login
// (the verb Login, or a TokenLogin) is the same each time, so whoever has the client key can send it
// again without knowing the password. A single-use login takes three steps instead:
//
//  1. The client reads a SingleUseLogin without a challenge. That only tests the signature, so that
//     a wrong password is never ordered.
//  2. It orders a LoginChallenge. The keyspace stores a value that it has never issued before.
//  3. It orders a SingleUseLogin that signs this value, and the keyspace deletes it.
//
// The keyspace stores the challenges that are open, and not those that were used, so losing them is
// always safe. For example, a restore drops them all, and a login that was recorded after the backup
// then names a challenge that does not exist.

// LoginChallenge asks for the challenge of a SingleUseLogin, which is the Salt of the AccessReply.
// Only the same client key can use it, once and within a minute. It needs protocol version 5.
type LoginChallenge struct{}

// SingleUseLogin logs the client in with a password or a token. The AccessReply has the user's name,
// and, before protocol version 9, the Salt for an As that is to last until the password changes or authentication is disabled.
// It needs protocol version 5.
type SingleUseLogin struct {
	User  string         // whose key signs; empty with a Token
	Token auth.PublicKey // a key of ShareLogin, which then signs; zero with a User
	// Challenge is that of a LoginChallenge. If it is zero, the operation is a read that only
	// tests the signature. Its reply is empty, unless it says with Enabled that the login needs a Hash.
	Challenge [16]byte
	// Hash is that of the new login's secret. Protocol version 9 requires it, and earlier ones refuse it.
	Hash LoginHash
	// Previous may be that of an earlier login of the user and the client key. If that has not ended, it is
	// extended instead, and the reply says so with Enabled. So a login that has ended never works again.
	Previous  LoginHash
	Signature [auth.SignatureSize]byte // of Statement
}

// Statement returns what is signed. No message of the protocol, and no LoginStatement, begins like it.
func (op SingleUseLogin) Statement(cluster wire.Digest, keyspace []byte, client auth.PublicKey) []byte {
	w := wire.Writer{B: []byte("tagma login 2\x00")}
	w.Raw(cluster[:])
	w.Raw(client[:])
	w.Raw(op.Challenge[:])
	w.Bytes(keyspace)
	w.Bytes([]byte(op.User))
	op.encodeHashes(&w)
	return w.B
}

func (op SingleUseLogin) isBound() bool { return op.Hash != LoginHash{} }

func (op SingleUseLogin) encodeHashes(w *wire.Writer) {
	if op.isBound() {
		w.Raw(op.Hash[:])
		w.Raw(op.Previous[:])
	}
}

func (op SingleUseLogin) onlyTests() bool { return op.Challenge == [16]byte{} }

func (op SingleUseLogin) usesToken() bool { return op.Token != auth.PublicKey{} }

func (s *store) singleUseLogin(op SingleUseLogin) (Reply, Code) {
	u, key, term, ok := s.credential(op)
	if !ok || !(auth.Ed25519{}).Verify(key, op.Statement(s.cluster, s.keyspace, s.client), op.Signature[:]) {
		return nil, CodeLoginFailed
	}
	if s.bindsLogins() {
		return s.logInBound(u, op, term)
	}
	if op.onlyTests() {
		return AccessReply{}, CodeOK
	}
	if !s.challenges().consume(op.Challenge) {
		return nil, CodeLoginFailed
	}
	s.logins().add(loginKey(u.name, s.client[:]), term)
	return AccessReply{Names: []string{u.name}, Salt: s.authPeriod().tag(u.Salt)}, CodeOK
}

// credential returns the user of a login, the key that must have signed it, and its term. It pays for
// checking the signature.
func (s *store) credential(op SingleUseLogin) (u user, key auth.PublicKey, term loginTerm, ok bool) {
	if op.usesToken() {
		u, term, ok = s.findToken(op.Token)
		return u, op.Token, term, ok
	}
	machine.Pay(s.rows, loginRows)
	u, ok = readUser(s.rows, op.User)
	return u, u.Key, s.logins().newTerm(), ok && u.Key != auth.PublicKey{}
}

// Encode implements Op.
func (op LoginChallenge) Encode() []byte { return encoded(op) }

// Encode implements Op.
func (op SingleUseLogin) Encode() []byte { return encoded(op) }

func (LoginChallenge) encode(w *wire.Writer) { w.U8(opLoginChallenge) }

func (op SingleUseLogin) encode(w *wire.Writer) {
	if op.isBound() {
		w.U8(opBoundLogin)
	} else {
		w.U8(opSingleUseLogin)
	}
	w.Bytes([]byte(op.User))
	w.Raw(op.Token[:])
	w.Raw(op.Challenge[:])
	w.Raw(op.Signature[:])
	op.encodeHashes(w)
}

func (d *decoder) singleUseLogin(bound bool) SingleUseLogin {
	op := SingleUseLogin{User: d.name()}
	copy(op.Token[:], d.Raw(len(op.Token)))
	copy(op.Challenge[:], d.Raw(len(op.Challenge)))
	copy(op.Signature[:], d.Raw(len(op.Signature)))
	if bound {
		copy(op.Hash[:], d.Raw(len(op.Hash)))
		copy(op.Previous[:], d.Raw(len(op.Previous)))
	}
	namesBoth := op.usesToken() && op.User != ""
	if namesBoth || bound != op.isBound() {
		d.Fail()
	}
	return op
}

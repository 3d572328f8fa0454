package kv

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// Disabling authentication ends all tokens, as it does in etcd. Deleting the logins would not do
// that: the replicas know one login for all of a user's tokens at a gateway, so the next login would
// revive them. Instead, a SingleUseLogin returns a tag that depends on how often authentication has
// been disabled. The gateway keeps it with the token, and sends it as the Salt of each As.
//
//	period  8 7 → how often authentication was disabled 8; no row for 0
const rulesPeriod = 7

// authPeriod counts how often authentication was disabled, from protocol version 5 on.
type authPeriod uint64

func (s *store) authPeriod() authPeriod {
	if !protocol.Has(s.protocol, protocol.SingleUseLogins) {
		return 0
	}
	if value, _ := s.rows.Get(rulesKey(rulesPeriod, "")); len(value) == 8 {
		return authPeriod(binary.BigEndian.Uint64(value))
	}
	return 0
}

func (s *store) endAuthPeriod() {
	if protocol.Has(s.protocol, protocol.SingleUseLogins) {
		s.rows.Set(rulesKey(rulesPeriod, ""), binary.BigEndian.AppendUint64(nil, uint64(s.authPeriod()+1)))
	}
}

// tag identifies a password, given by its salt, in this period.
func (p authPeriod) tag(salt [16]byte) [16]byte {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(salt[:], uint64(p)))
	return [16]byte(sum[:])
}

// tokenSecret returns what the row of a token records of its user's secret. In the first period that is
// the secret itself, as in earlier protocol versions.
func (p authPeriod) tokenSecret(x Secret) Secret {
	if p > 0 {
		x.Salt = p.tag(x.Salt)
	}
	return x
}

// acceptsSalt reports whether the Salt of an As is still valid. Released clients send the password's
// own salt. That case reads no row, because they repeat verified reads.
func (s *store) acceptsSalt(u user, salt [16]byte) bool {
	if salt == u.Salt || salt == [16]byte{} {
		return true
	}
	return protocol.Has(s.protocol, protocol.SingleUseLogins) && salt == s.authPeriod().tag(u.Salt)
}

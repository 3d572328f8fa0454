package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

var _ machine.Authenticator = Machine{}

// IsLogin implements machine.Authenticator.
func (Machine) IsLogin(b []byte) bool {
	return anyOf(b, isLogin) && !anyOf(b, func(op Op) bool { return !isLogin(op) })
}

func isLogin(op Op) bool {
	switch op := op.(type) {
	case ShareLogin, TokenLogin, LoginChallenge, SingleUseLogin:
		return true
	case Access:
		return op.Do == Login || op.Do == Logout || op.Do == LoginRenew
	}
	return false
}

// runLoginOp runs the login operations, apart from the verbs of Access that need no secret. They do their own access checks.
func (s *store) runLoginOp(op Op) (reply Reply, code Code, ok bool) {
	as, wrapped := op.(As)
	if wrapped {
		op = as.Op
	}
	switch access, isAccess := op.(Access); {
	case access.Do == LoginRenew:
		reply, code = s.renewLogin(as)
		return reply, code, true
	case access.Do == Logout && s.bindsLogins():
		reply, code = s.logOutBound(as, access.User)
		return reply, code, true
	case isAccess || !isLogin(op):
		return nil, CodeOK, false
	case !protocol.Has(s.protocol, protocol.SharedLogins):
		return nil, CodeMalformed, true
	case !s.enabled:
		return nil, CodeAccessDisabled, true
	}
	switch op := op.(type) {
	case ShareLogin:
		reply, code = s.shareLogin(as, op.Key)
	case TokenLogin:
		reply, code = s.tokenLogin(op)
	case LoginChallenge:
		reply = AccessReply{Salt: s.challenges().issue(s.seq)}
	case SingleUseLogin:
		reply, code = s.singleUseLogin(op)
	}
	return reply, code, true
}

// EndLogins ends all logins, tokens and challenges of a keyspace. A recovery that may have lost writes calls it,
// because any of them may have been ended since. It checks the whole form of each row, because a
// machine that extends this one has rows of its own.
func (Machine) EndLogins(rows machine.Rows) {
	const keyBytes = len(auth.PublicKey{})
	var ended [][]byte
	rows.Scan(tokenKey(nil), []byte{tagLogin + 1}, func(row, value []byte) bool {
		switch name := len(row) - 2 - keyBytes; {
		case name < 0:
		case row[0] == tagLogin && name == int(row[1]) && (len(value) == 0 || len(value) == loginTermBytes),
			isBoundLogin(row, value),
			row[0] == tagRules && row[1] == rulesLoginExpiry && name == 8,
			row[0] == tagRules && row[1] == rulesChallenges && name == 0,
			row[0] == tagRules && (row[1] == rulesToken && name == 0 || row[1] == rulesTokenExpiry && name == 8):
			ended = append(ended, bytes.Clone(row))
		}
		return true
	})
	for _, row := range ended {
		rows.Delete(row)
	}
}

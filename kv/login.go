package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/machine"
)

var _ machine.Authenticator = Machine{}

// IsLogin implements machine.Authenticator.
func (Machine) IsLogin(b []byte) bool {
	return anyOf(b, isLogin) && !anyOf(b, func(op Op) bool { return !isLogin(op) })
}

func isLogin(op Op) bool {
	switch op := op.(type) {
	case ShareLogin, TokenLogin:
		return true
	case Access:
		return op.Do == Login || op.Do == Logout
	}
	return false
}

// EndLogins ends all logins and tokens of a keyspace. A recovery that may have lost writes calls it,
// because any of them may have been ended since. It checks the whole form of each row, because a
// machine that extends this one has rows of its own.
func (Machine) EndLogins(rows machine.Rows) {
	const keyBytes = len(auth.PublicKey{})
	var ended [][]byte
	rows.Scan(tokenKey(nil), []byte{tagLogin + 1}, func(row, value []byte) bool {
		switch name := len(row) - 2 - keyBytes; {
		case name < 0:
		case row[0] == tagLogin && name == int(row[1]) && (len(value) == 0 || len(value) == loginTermBytes),
			row[0] == tagRules && row[1] == rulesLoginExpiry && name == 8,
			row[0] == tagRules && (row[1] == rulesToken && name == 0 || row[1] == rulesTokenExpiry && name == 8):
			ended = append(ended, bytes.Clone(row))
		}
		return true
	})
	for _, row := range ended {
		rows.Delete(row)
	}
}

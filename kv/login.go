package kv

import (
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

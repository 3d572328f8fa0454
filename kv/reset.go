package kv

import "github.com/tagma-db/tagma/machine"

var _ machine.AccessResetter = Machine{}

// ResetAccess implements machine.AccessResetter. Like AccessDisable it keeps users and roles.
func (Machine) ResetAccess(rows machine.Rows) {
	before := readHead(rows)
	s := newStore(rows, before, machine.Call{Protocol: machine.ProtocolOf(rows)})
	s.enable(false)
	s.commit(before)
}

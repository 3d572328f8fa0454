package kv

import "github.com/tagma-db/tagma/machine"

var _ machine.GrantEnforcer = Machine{}

// EnforcesGrants implements machine.GrantEnforcer.
func (Machine) EnforcesGrants() {}

package governance

import (
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// SetAddresses returns the command that gives nodes new addresses.
func (c *Change) SetAddresses(moved []directory.NodeAddress) directory.Command {
	c.Note("a node that is not at its new address yet listens there if its host has it; otherwise stop it, move its directory, and start it")
	return &directory.SetAddresses{Nodes: moved}
}

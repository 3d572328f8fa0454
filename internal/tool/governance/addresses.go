package governance

import (
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// SetAddresses returns the command that gives nodes new addresses. Protocol 2 has only
// ReplaceNode, which does that for one node if it names the node's own key.
func (c *Change) SetAddresses(moved []directory.NodeAddress) (directory.Command, error) {
	x := &directory.SetAddresses{Nodes: moved}
	if c.legacy != nil {
		return nil, c.legacy
	}
	c.Note("a node that is not at its new address yet listens there if its host has it; otherwise stop it, move its directory, and start it")
	if protocol.Has(c.Before.Protocol(), x.Feature()) {
		return x, nil
	}
	if len(moved) > 1 {
		return nil, advice.Refuse("run `tagma upgrade`, or change one node at a time", "changing several addresses at once needs protocol version 3, which the cluster does not run yet")
	}
	with, err := Successor(c.Before, moved[0].Node, directory.Identity{})
	if err != nil {
		return nil, err
	}
	with.Key, with.Address = c.Before.Node(moved[0].Node).Key, moved[0].Address
	return &directory.ReplaceNode{ID: moved[0].Node, With: with}, nil
}

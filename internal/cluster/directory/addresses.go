package directory

import (
	"errors"
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// NodeAddress is where a node is reached.
type NodeAddress struct {
	Node    int
	Address string
}

// SetAddresses changes the addresses of nodes at once. They keep their keys, seats and data.
type SetAddresses struct {
	Nodes []NodeAddress // at most maxNodesAtOnce, each node once
}

// Tag implements Command.
func (*SetAddresses) Tag() uint8 { return 60 }

// Code implements codec.Value.
func (x *SetAddresses) Code(c *codec.Coder) {
	codec.List(c, &x.Nodes, maxNodesAtOnce, func(n *NodeAddress, c *codec.Coder) {
		codec.Numbers(c, &n.Node)
		c.Text(&n.Address)
	})
}

func (x *SetAddresses) String() string {
	var text strings.Builder
	for _, n := range x.Nodes {
		fmt.Fprintf(&text, "Set the address of node %d to %q.\n", n.Node, n.Address)
	}
	return text.String() + "A node keeps its key and its data."
}

func (x *SetAddresses) run(d *Directory) error {
	if len(x.Nodes) == 0 {
		return errors.New("the command names no node")
	}
	named := map[int]bool{}
	for _, change := range x.Nodes {
		n, err := d.existingNode(change.Node)
		if err != nil {
			return err
		}
		if named[n.ID] || change.Address == "" {
			return fmt.Errorf("node %d needs exactly one address", n.ID)
		}
		named[n.ID], n.Address = true, change.Address
		d.putNode(n)
	}
	for _, change := range x.Nodes { // only now, so that no group gets a step that the next node outdates
		d.updateNode(d.Node(change.Node))
	}
	return nil
}

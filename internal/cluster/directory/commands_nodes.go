package directory

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
)

// maxNodesAtOnce bounds the nodes that one command names.
const maxNodesAtOnce = 1024

func (i Identity) describe() string {
	return fmt.Sprintf("address %q, organisation %q, zone %q and key %s", i.Address, i.Organisation, i.Zone, i.Key)
}

func (d *Directory) existingNode(id int) (*Node, error) {
	if n := d.Node(id); n != nil && n.State != Removed {
		return n, nil
	}
	return nil, fmt.Errorf("there is no node %d; see `tagma node ls`", id)
}

// ErrTooFewNodes refuses a command that would leave fewer nodes than a group has members.
var ErrTooFewNodes = errors.New("too few nodes")

// checkCapacity refuses a directory whose groups could not be filled.
func (d *Directory) checkCapacity() error {
	const next = "add nodes with `tagma node add`, or choose a smaller size with `tagma group resize`"
	switch h := d.Head(); {
	case h.Census.Active < h.GroupSize:
		return fmt.Errorf("%w: %d would be active, and a group needs %d; %s", ErrTooFewNodes, h.Census.Active, h.GroupSize, next)
	case h.Census.Eligible < h.GroupSize:
		return fmt.Errorf("%w: %d would be eligible for group 0, which needs %d; %s", ErrTooFewNodes, h.Census.Eligible, h.GroupSize, next)
	}
	return nil
}

// AddNodes registers nodes under the next free IDs.
type AddNodes struct {
	Nodes    []Identity
	Eligible bool
}

func (*AddNodes) Tag() uint8 { return 1 }

func (x *AddNodes) Code(c *codec.Coder) {
	codec.List(c, &x.Nodes, maxNodesAtOnce, (*Identity).Code)
	c.Bools(&x.Eligible)
}

func (x *AddNodes) String() string {
	var text strings.Builder
	for _, n := range x.Nodes {
		fmt.Fprintf(&text, "Add a node with %s.\n", n.describe())
	}
	if x.Eligible {
		return text.String() + "A new node may store any keyspace, and may join group 0, which keeps the directory."
	}
	return text.String() + "A new node may store any keyspace, but may not join group 0, which keeps the directory."
}

func (x *AddNodes) run(d *Directory) error {
	for _, identity := range x.Nodes {
		id := d.Head().NextNode
		if id >= MaxNodes {
			return fmt.Errorf("the cluster has used all %d node IDs", MaxNodes)
		}
		if err := d.register(identity.Key, KeyUse{Role: NodeKey, Node: id}); err != nil {
			return err
		}
		d.editHead(func(h *Head) { h.NextNode++ })
		d.putNode(&Node{ID: id, Identity: identity, Eligible: x.Eligible, KeySince: d.now})
	}
	return nil
}

// ReplaceNode gives a node's ID and seats to another key or address, at once.
type ReplaceNode struct {
	ID   int
	With Identity
}

func (*ReplaceNode) Tag() uint8 { return 2 }

func (x *ReplaceNode) Code(c *codec.Coder) {
	codec.Numbers(c, &x.ID)
	x.With.Code(c)
}

func (x *ReplaceNode) String() string {
	return fmt.Sprintf("Replace node %d, in all its groups, by the node with %s.", x.ID, x.With.describe())
}

func (x *ReplaceNode) run(d *Directory) error {
	n, err := d.existingNode(x.ID)
	if err != nil {
		return err
	}
	if x.With.Key != n.Key {
		d.endConvictions(n, EndedByReplacement, "")
	} else if n.Destroyed() {
		return d.errDestroyed(n.ID)
	}
	n.Organisation = x.With.Organisation
	return d.reidentify(n, x.With.Node, false)
}

// SetNodeState drains nodes, removes them, or makes them Active again.
type SetNodeState struct {
	Nodes []int
	State NodeState // Active, Draining or Leaving
}

func (*SetNodeState) Tag() uint8 { return 3 }

func (x *SetNodeState) Code(c *codec.Coder) {
	codec.List(c, &x.Nodes, maxNodesAtOnce, codec.Number)
	codec.Enum(c, &x.State, Evicted)
}

func (x *SetNodeState) String() string {
	return fmt.Sprintf([...]string{
		Active:   "Let nodes %v hold replicas again.",
		Draining: "Move all replicas off nodes %v. They stay registered.",
		Leaving:  "Move all replicas off nodes %v, then remove them and retire their keys for good.",
	}[x.State], x.Nodes)
}

func (x *SetNodeState) run(d *Directory) error {
	before := d.Head().Census.Active
	for _, id := range x.Nodes {
		n, err := d.existingNode(id)
		if err != nil {
			return err
		}
		if x.State == Active && d.Convicted(id) {
			return errConvicted(id, "cannot become active")
		}
		if n.Destroyed() && x.State == Active {
			return d.errDestroyed(id)
		}
		n.State = x.State
		d.putNode(n)
	}
	if d.Head().Census.Active < before {
		return d.checkCapacity()
	}
	return nil
}

// Resize sets the size of all groups, and may name nodes to remove as they shrink.
type Resize struct {
	Size   int
	Remove []int
}

func (*Resize) Tag() uint8 { return 4 }

func (x *Resize) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Size)
	codec.List(c, &x.Remove, maxNodesAtOnce, codec.Number)
}

func (x *Resize) String() string {
	text := fmt.Sprintf("Give every group %d replicas, so that each tolerates %d faulty.", x.Size, quorum.Size(x.Size).F())
	if len(x.Remove) > 0 {
		text += "\n" + (&SetNodeState{x.Remove, Leaving}).String()
	}
	return text
}

func (x *Resize) run(d *Directory) error {
	if !quorum.Size(x.Size).Valid() {
		return fmt.Errorf("a group has 1 to %d replicas, not %d", quorum.MaxN, x.Size)
	}
	d.editHead(func(h *Head) { h.GroupSize = x.Size })
	return cmp.Or((&SetNodeState{x.Remove, Leaving}).run(d), d.checkCapacity())
}

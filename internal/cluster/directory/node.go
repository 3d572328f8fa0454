package directory

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
)

// Bounds of the directory.
const (
	MaxNodes   = 1 << 20 // IDs ever given to nodes
	MaxSeats   = 256     // groups that involve one node
	formerKeys = 3
)

// Head is the directory's one row of cluster-wide values.
type Head struct {
	GroupSize   int
	Threshold   int
	Operators   []Operator  // in the order in which they were added
	Renewal     bool        // nodes may rotate their own keys
	LastCommand wire.Digest // the next proposal must name it

	NextNode  int
	NextGroup uint64
	Moves     uint64 // started so far
	Plans     uint64 // applied or voided so far
	HoldUntil int64  // agreed time before which no move starts, for a backup
	EvictedAt int64  // agreed time of the last eviction

	Census Census
}

// Census counts nodes.
type Census struct {
	Active   int // that may take seats
	Eligible int // of the active ones, for group 0
	Down     int // of the active ones
	Evicting int // evicted nodes that still have seats
}

func (s *Census) count(n *Node, delta int) {
	switch {
	case n == nil:
	case n.State == Evicted && len(n.Groups) > 0:
		s.Evicting += delta
	case n.State == Active:
		s.Active += delta
		if n.Eligible {
			s.Eligible += delta
		}
		if n.DownSince != 0 {
			s.Down += delta
		}
	}
}

// Code implements codec.Value.
func (h *Head) Code(c *codec.Coder) {
	codec.Numbers(c, &h.GroupSize, &h.Threshold, &h.NextNode, &h.Census.Active, &h.Census.Eligible, &h.Census.Down, &h.Census.Evicting)
	codec.List(c, &h.Operators, MaxPrincipals, (*Operator).Code)
	c.Bools(&h.Renewal)
	codec.Hash(&h.LastCommand, c)
	codec.Numbers(c, &h.NextGroup, &h.Moves, &h.Plans)
	codec.Numbers(c, &h.EvictedAt, &h.HoldUntil)
}

// IsOperator reports whether a key may sign proposals.
func (h *Head) IsOperator(key auth.PublicKey) bool {
	return slices.ContainsFunc(h.Operators, func(o Operator) bool { return o.Key == key })
}

// Operator is a key that may sign proposals.
type Operator struct {
	Key  auth.PublicKey
	Name string
}

// Code implements codec.Value.
func (o *Operator) Code(c *codec.Coder) {
	codec.Hash(&o.Key, c)
	c.Text(&o.Name)
}

// NodeState says whether a node may hold seats.
type NodeState uint8

// States of a node. Only an Active node gets new seats.
const (
	Active   NodeState = iota
	Draining           // gives up its seats and stays listed
	Leaving            // gives up its seats and is then Removed
	Evicted            // was down for too long; Active again once it answers, unless it is Destroyed or convicted
	Removed
	nodeStateEnd
)

func (s NodeState) String() string {
	return [...]string{"active", "draining", "leaving", "evicted", "removed"}[s]
}

// Identity is what a node's owner publishes about it.
type Identity struct {
	placement.Node
	Organisation string
}

// Code implements codec.Value.
func (i *Identity) Code(c *codec.Coder) {
	codec.Hash(&i.Key, c)
	c.Text(&i.Address, &i.Zone, &i.Organisation)
}

// Node is the row of one node. Its ID is permanent, and its key is not.
type Node struct {
	ID int
	Identity
	Eligible  bool // may be a member of group 0
	State     NodeState
	DownSince int64            // agreed time; 0: it answers probes
	Verdicts  uint64           // opinions on its health that have taken effect
	KeySince  int64            // agreed time of its last change of key, or of its removal; 0: the genesis
	Renewals  int64            // agreed time at which its rate limit on key rotation has refilled
	Former    []auth.PublicKey // its last keys, oldest first; they may still connect
	Groups    []uint64         // in which it has or will get a seat, ascending
}

// Code implements codec.Value.
func (n *Node) Code(c *codec.Coder) {
	codec.Numbers(c, &n.ID)
	n.Identity.Code(c)
	c.Bools(&n.Eligible)
	codec.Enum(c, &n.State, nodeStateEnd)
	codec.Numbers(c, &n.DownSince, &n.KeySince, &n.Renewals)
	codec.Numbers(c, &n.Verdicts)
	codec.List(c, &n.Former, formerKeys, codec.Hash)
	codec.List(c, &n.Groups, MaxSeats, codec.Number)
}

// Destroyed reports whether operators have declared the node's key destroyed, or it is convicted and has no
// seat left, and they have not given it another. That key is then already among the former ones, which released clients can decode.
func (n *Node) Destroyed() bool { return n != nil && slices.Contains(n.Former, n.Key) }

// Role is what a key is used for.
type Role uint8

// Roles. A key never changes its role, and a retired key never returns.
const (
	Unknown Role = iota
	NodeKey
	ClientKey
	OperatorKey
	roleEnd
)

// KeyUse is the row of a key that is or was registered.
type KeyUse struct {
	Role    Role
	Node    int // of a NodeKey; -1 if it was retired before the directory existed
	Retired bool
	Name    string // of a client key that the policy no longer lists, from protocol.Grants on
}

// Code implements codec.Value.
func (k *KeyUse) Code(c *codec.Coder) {
	codec.Enum(c, &k.Role, roleEnd)
	codec.Numbers(c, &k.Node)
	c.Bools(&k.Retired)
	if c.Optional(k.Name != "") {
		c.Text(&k.Name)
		c.Require(k.Name != "")
	}
}

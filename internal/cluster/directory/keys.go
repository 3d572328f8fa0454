package directory

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// A node may rotate its key renewalBurst times at once, and then once per renewalInterval.
const (
	renewalBurst    = 4
	renewalInterval = 3_600_000 // ms
)

// Frame kinds of signed statements. They differ from every other signed kind.
const (
	kindProposal = 0x84
	kindRenewal  = 0x85
)

func statement(kind uint8, cluster wire.Digest, body []byte) []byte {
	return wire.Encode(wire.Header{Kind: kind, Cluster: cluster, Author: wire.NoAuthor}, body).Statement()
}

// Renewal is a node's request to rotate its key. Both keys sign it.
type Renewal struct{ Old, New Signature }

// NewRenewal signs one.
func NewRenewal(cluster wire.Digest, old, next auth.Signer) Renewal {
	r := Renewal{Signature{Key: old.Public()}, Signature{Key: next.Public()}}
	r.Old.Bytes, r.New.Bytes = old.Sign(r.statement(cluster)), next.Sign(r.statement(cluster))
	return r
}

func (r *Renewal) statement(cluster wire.Digest) []byte {
	return statement(kindRenewal, cluster, slices.Concat(r.Old.Key[:], r.New.Key[:]))
}

// Code implements codec.Value.
func (r *Renewal) Code(c *codec.Coder) {
	r.Old.Code(c)
	r.New.Code(c)
}

// Rotation is a change of key that a node has asked for itself.
type Rotation struct {
	Old, New auth.PublicKey
	Address  string // empty: it stays
}

// Code implements codec.Value.
func (r *Rotation) Code(c *codec.Coder) {
	codec.Hash(&r.Old, c)
	codec.Hash(&r.New, c)
	c.Text(&r.Address)
}

var errNotCurrent = errors.New("the old key is not the current key of a node")

// OpenRenewal checks the signatures of a request.
func (d *Directory) OpenRenewal(cluster wire.Digest, r *Renewal, v auth.Verifier) (*Rotation, error) {
	use, signed := d.Key(r.Old.Key), r.statement(cluster)
	switch {
	case !d.Head().Renewal:
		return nil, errors.New("this cluster does not let nodes rotate their own keys; use `tagma node replace`")
	case use.Role != NodeKey || use.Retired:
		return nil, errNotCurrent
	case !v.Verify(r.Old.Key, signed, r.Old.Bytes) || !v.Verify(r.New.Key, signed, r.New.Bytes):
		return nil, errors.New("the rotation is not signed by both keys")
	}
	return &Rotation{Old: r.Old.Key, New: r.New.Key}, nil
}

// Rotate changes a node's key. Each of its groups then replaces the seat.
func (d *Directory) Rotate(r *Rotation) error {
	return d.atomically(func() error { return d.rotate(r) })
}

// CheckRotation returns what Rotate would, and changes nothing.
func (d *Directory) CheckRotation(r *Rotation) error {
	return d.rehearse(func() error { return d.rotate(r) })
}

func (d *Directory) rotate(r *Rotation) error {
	use := decodeRow[KeyUse](d.peek(KeyRow(r.Old))) // OpenRenewal has paid for the row
	if use.Retired {
		return errNotCurrent
	}
	n := d.Node(use.Node)
	if err := d.checkRotation(n); err != nil {
		return err
	}
	next := n.Node
	next.Key, next.Address = r.New, cmp.Or(r.Address, n.Address)
	return d.reidentify(n, next, true)
}

// OwnRotation returns the rotation that a placement.Change amounts to, if a node makes it and Change would accept it.
func (d *Directory) OwnRotation(c *placement.Change) *Rotation {
	if d.Head().IsOperator(c.By) || d.rehearse(func() error { return d.Change(c) }) != nil {
		return nil
	}
	return &Rotation{c.By, c.Owner, c.Next.Nodes[d.Group(0).Seats.Of(c.By)].Address}
}

// checkRotation requires that all groups of a running node can be given their steps at once.
// The new key starts only when all have closed their epochs. A step that has to wait for
// another would need group 0, which may by then lack a quorum without the new key.
func (d *Directory) checkRotation(n *Node) error {
	if n.DownSince != 0 || d.Head().NextGroup == 1 {
		return nil
	}
	for _, id := range n.Groups {
		if g := d.Group(id); g.Orders.Step.Pending() && slices.Contains(slices.Concat(g.Seats.Nodes, g.Orders.Step.Next.Nodes), n.ID) {
			return fmt.Errorf("group %d is changing its members; node %d can rotate its key afterwards, or use `tagma node replace`", id, n.ID)
		}
	}
	return nil
}

// reidentify gives a node another key, address or zone; own says that it asked for that itself.
func (d *Directory) reidentify(n *Node, next placement.Node, own bool) error {
	if own && d.Convicted(n.ID) {
		return errConvicted(n.ID, "cannot rotate its own key")
	}
	if own {
		n.Renewals = max(n.Renewals, d.now) + renewalInterval
		if wait := n.Renewals - d.now - renewalBurst*renewalInterval; wait > 0 {
			return fmt.Errorf("node %d has rotated its key %d times recently; it may again in %d minutes, or use `tagma node replace`", n.ID, renewalBurst, wait/60_000+1)
		}
	}
	if own && protocol.Has(d.Protocol(), protocol.HostDomains) {
		if err := checkOwnAddress(d, d.Head(), n, next.Address); err != nil {
			return err
		}
	}
	if next.Key != n.Key {
		for _, id := range n.Groups {
			if seats := d.Group(id).Seats; seats.Size() == 1 && seats.Nodes[0] == n.ID {
				return fmt.Errorf("node %d is the only member of group %d; add another node and drain this one", n.ID, id)
			}
		}
		if err := d.register(next.Key, KeyUse{Role: NodeKey, Node: n.ID}); err != nil {
			return err
		}
		d.retireNodeKey(n)
		if !own {
			d.recordReplacement(n.ID, next.Key)
		}
	}
	n.Node = next
	d.updateNode(n)
	return nil
}

// ReplacedSince reports whether operators have given the node a new key since its row had these
// values. Only the node's own rotations change Renewals, and each leaves it at least one interval
// ahead. The answer is false if the node has also rotated its key itself, later or within that interval.
// From protocol 7 on, [Snapshot.ReplacedAfter] covers those cases too.
func (n *Node) ReplacedSince(key auth.PublicKey, renewals int64) bool {
	return n.Key != key && (n.Renewals == renewals || n.Renewals < n.KeySince+renewalInterval)
}

// retireNodeKey makes a node's present key a former one. The caller stores the node.
func (d *Directory) retireNodeKey(n *Node) {
	d.retire(n.Key)
	if !n.Destroyed() {
		n.Former = append(n.Former[max(0, len(n.Former)+1-formerKeys):], n.Key)
	}
	n.KeySince = d.now
}

func (d *Directory) errDestroyed(id int) error {
	if d.Convicted(id) {
		return errConvicted(id, "its key is retired")
	}
	return fmt.Errorf("the key of node %d was declared destroyed; give it a new one with `tagma node replace %[1]d --out DIR`", id)
}

// Change carries out a placement.Change, which names group 0's next configuration
// directly. The caller must pass the group its orders within the same operation,
// because they override a pending step.
func (d *Directory) Change(c *placement.Change) error {
	h, g := d.Head(), d.Group(0)
	rules, operator := placement.Rules{Renewal: h.Renewal}, h.IsOperator(c.By)
	if operator {
		if h.Threshold > 1 {
			return fmt.Errorf("a change needs the signatures of %d operators; run the command with --propose FILE", h.Threshold)
		}
		rules.Operators = append(rules.Operators, c.By)
	}
	if err := rules.Judge(g.Seats.Members, c); err != nil {
		return err
	}
	if d.Key(c.By).Retired {
		return errors.New("the key that signed the change was retired")
	}
	return d.atomically(func() error {
		d.noteDirectChange(h, c.By)
		for seat, next := range c.Next.Nodes {
			old := g.Seats.Members.Nodes[seat]
			if next == old {
				continue
			}
			if !operator && next.Zone != old.Zone {
				return errors.New("only operators can change the zone of a node")
			}
			n := d.Node(g.Seats.Nodes[seat])
			if operator && next.Key != n.Key {
				d.endConvictions(n, EndedByReplacement, "")
			}
			if err := d.reidentify(n, next, !operator); err != nil {
				return err
			}
		}
		g = d.Group(0)
		g.Orders.Step = Step{Number: g.Orders.Step.Number + 1, Next: Seats{c.Next, g.Seats.Nodes}, Urgent: true}
		d.putGroup(g)
		return nil
	})
}

package directory

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// PolicyChange turns one policy into a later one, without repeating the clients that both have.
type PolicyChange struct {
	Base    uint64           // the number of the earlier policy
	Removed []auth.PublicKey // ascending
	Next    Policy           // with only the clients that are new or differ
}

// Code implements codec.Value.
func (x *PolicyChange) Code(c *codec.Coder) {
	codec.Numbers(c, &x.Base)
	codec.List(c, &x.Removed, MaxClients, codec.Hash)
	x.Next.Code(c)
}

// ChangeTo returns the change from this policy to a later one.
func (p *Policy) ChangeTo(next *Policy) *PolicyChange {
	x := &PolicyChange{Base: p.Number, Next: *next}
	if len(p.Clients) > 0 && len(p.Clients) == len(next.Clients) && &p.Clients[0] == &next.Clients[0] { // most readers have the newest policy
		x.Next.Clients = nil
		return x
	}
	x.Next.Clients = slices.DeleteFunc(slices.Clone(next.Clients), func(c Client) bool {
		old := p.Client(c.Key)
		return old != nil && old.Name == c.Name && old.SameRights(&c)
	})
	for _, c := range p.Clients {
		if next.Client(c.Key) == nil {
			x.Removed = append(x.Removed, c.Key)
		}
	}
	return x
}

// After returns the policy after a change whose Base it is.
func (p *Policy) After(x *PolicyChange) *Policy {
	gone := map[auth.PublicKey]bool{}
	for _, key := range x.Removed {
		gone[key] = true
	}
	for _, c := range x.Next.Clients {
		gone[c.Key] = true
	}
	next := x.Next
	next.Clients = append(slices.DeleteFunc(slices.Clone(p.Clients), func(c Client) bool { return gone[c.Key] }), x.Next.Clients...)
	slices.SortFunc(next.Clients, func(a, b Client) int { return bytes.Compare(a.Key[:], b.Key[:]) })
	return &next
}

// Quiet reports whether a group that had the policy of an earlier number takes this one
// without telling the directory. If all groups told it, every node would download a row for each.
func (p *Policy) Quiet(before uint64) bool {
	return protocol.Has(p.Protocol, protocol.PolicyChanges) && p.Confirm <= before
}

// RequireConfirmations has all groups confirm in their rows a policy that this slot has changed.
func (d *Directory) RequireConfirmations() {
	if _, changed := d.changed[PolicyRow]; changed && protocol.Has(d.Protocol(), protocol.PolicyChanges) {
		p := d.Policy()
		p.Confirm = p.Number
		d.putPolicy(p)
	}
}

const (
	// policyChangeRow holds a PolicyChange in place of the PolicyRow, and sorts next to it.
	// It exists only in a page or a route, and only if the reader has named a policy.
	policyChangeRow = "p+"
	keptPolicies    = 4 // besides the current one
)

// policyNumbered returns the current or a recent policy, or nil.
func (c *Copy) policyNumbered(number uint64) *Policy {
	if c.Version > 0 && c.Policy.Number == number {
		return c.Policy
	}
	if at := slices.IndexFunc(c.policies, func(p *Policy) bool { return p.Number == number }); at >= 0 {
		return c.policies[at]
	}
	return nil
}

// shorten returns the shortest form of a row for a reader that has the policy of some number.
func (c *Copy) shorten(r Row, policy uint64) Row {
	if r.Key != PolicyRow {
		return r
	}
	if base := c.policyNumbered(policy); base != nil {
		if change := codec.Encode(base.ChangeTo(c.Policy.withTail(policyTail{}))); len(change) < len(r.Value) {
			return Row{policyChangeRow, r.Version, change}
		}
	}
	return r
}

// expand undoes shorten for an untrusted policyChangeRow. Only the root shows that the result is true.
func (c *Copy) expand(r Row) Row {
	var x PolicyChange
	row := Row{Key: PolicyRow, Version: r.Version}
	if codec.Decode(r.Value, &x) != nil {
		return row
	}
	if base := c.policyNumbered(x.Base); base != nil {
		row.Value = codec.Encode(base.After(&x))
	}
	return row
}

// ProvePolicy returns the proof of the PolicyRow, in its shortest form for a reader that has the policy of some
// number, or 0. Otherwise each client of a fleet would download the keys of all others after every change of the directory.
func (c *Copy) ProvePolicy(have uint64) Proof {
	p := c.Prove(PolicyRow)
	p.Row = c.shorten(p.Row, have)
	return p
}

// ExpandPolicy undoes ProvePolicy in untrusted proofs, which must be verified afterwards. It
// leaves out a change that does not fit the reader's policy, which may be nil or have become newer.
// encoded is the PolicyRow of that policy, or nil.
func ExpandPolicy(proofs []Proof, have *Policy, encoded []byte) []Proof {
	var whole []Proof
	for _, p := range proofs {
		var x PolicyChange
		switch {
		case p.Row.Key != policyChangeRow:
		case have == nil || codec.Decode(p.Row.Value, &x) != nil:
			continue
		case x.Next.Number == have.Number && encoded != nil:
			p.Row = Row{PolicyRow, p.Row.Version, encoded}
		case x.Base == have.Number:
			p.Row = Row{PolicyRow, p.Row.Version, codec.Encode(have.After(&x))}
		case x.Next.Number == have.Number: // another answer has brought it
			p.Row = Row{PolicyRow, p.Row.Version, codec.Encode(have.withTail(policyTail{}))}
		default:
			continue
		}
		whole = append(whole, p)
	}
	return whole
}

package packed

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Copier copies trees out of a store, without hashing them.
type Copier struct {
	// Has reports whether the destination has a whole subtree under the same address.
	Has func(rowstore.Address) bool
	// Append stores a node, and does not keep raw.
	Append func(raw []byte) (rowstore.Address, error)

	scratch []byte
}

// Copy returns the tree with the addresses of the destination.
func (c *Copier) Copy(from rowstore.Nodes, r Ref) (_ Ref, err error) {
	if r.Rows == 0 || c.Has(r.Address) {
		return r, nil
	}
	var n node
	if err := n.loadInto(from, r, &c.scratch); err != nil {
		return r, err
	}
	if r.Level > 0 {
		n.parse(bytes.Clone(n.raw), r.Level)
		for i := range n.count {
			child, err := c.Copy(from, n.child(i))
			if err != nil {
				return r, err
			}
			child.Address.Append(n.addresses[:rowstore.AddressSize*i]) // overwrites the old address
		}
	}
	r.Address, err = c.Append(n.raw)
	return r, err
}

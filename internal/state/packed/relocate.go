package packed

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Census lists the nodes of some trees, a few at a time. It reads only inner nodes, and past the cache.
type Census struct {
	unread []Ref // subtrees; the roots, and at most 48 × censusWidth for each level
}

// censusWidth is how many nodes are read ahead together.
const censusWidth = 32

// Add adds a tree, which must stay readable until the census is complete.
func (c *Census) Add(root Ref) {
	if root.Rows > 0 {
		c.unread = append(c.unread, root)
	}
}

// Complete reports whether all nodes have been listed.
func (c *Census) Complete() bool { return len(c.unread) == 0 }

// Step yields further addresses, and takes the bytes that it reads from budget until that is spent.
func (c *Census) Step(nodes rowstore.Nodes, budget *int64, yield func(rowstore.Address)) error {
	var n node
	var next []Ref
	var scratch []byte
	for *budget > 0 && !c.Complete() {
		next = next[:0]
		for *budget > 0 && !c.Complete() && len(next) < censusWidth {
			r := c.unread[len(c.unread)-1]
			c.unread = c.unread[:len(c.unread)-1]
			yield(r.Address)
			if r.Level > 0 {
				next = append(next, r)
				*budget -= int64(r.Address.Size)
			}
		}
		readAhead(nodes, next)
		for _, r := range next {
			if err := n.loadInto(nodes, r, &scratch); err != nil {
				return err
			}
			for i := range n.count {
				c.unread = append(c.unread, n.child(i))
			}
		}
	}
	return nil
}

// readAhead reads some nodes concurrently, if the disk is slow. The caller's own read reports any error.
func readAhead(nodes rowstore.Nodes, refs []Ref) {
	if disk := rowstore.SlowDisk(nodes); disk != nil {
		disk.ReadAhead(len(refs), func(i int) { _ = new(node).loadInto(nodes, refs[i], new([]byte)) })
	}
}

// Relocation is a pass over a tree in key order that copies the nodes out of some segments.
//
// The tree may be edited between two steps. A node that the pass has not reached has only keys from
// Next on, and never changes, so the pass finds it there for as long as it belongs to the tree.
type Relocation struct {
	Empties func(segment uint32) bool // reports whether a segment is one of those
	Budget  int64                     // bytes that a step may still read and copy
	Next    []byte                    // where the pass continues; nil at its start and at its end
}

// Relocate takes one step of a pass, and returns the same tree with new copies of the nodes that
// it has moved and of their ancestors. Whatever the budget, it finishes the leaves of one parent.
func (e *Editor) Relocate(root Ref, pass *Relocation) Ref {
	from := pass.Next
	pass.Next = nil
	return e.relocate(root, from, pass)
}

func (e *Editor) relocate(r Ref, from []byte, pass *Relocation) Ref {
	if r.Rows == 0 || e.Err != nil || !pass.reads(r) {
		return r
	}
	var n node
	if e.Err = n.loadInto(e.Nodes, r, &e.workspace(r.Level).old.scratch); e.Err != nil {
		return r
	}
	pass.Budget -= int64(r.Address.Size)
	raw := n.raw
	if r.Level > 0 {
		raw = e.relocateChildren(&n, from, pass)
	}
	if !pass.Empties(r.Address.Segment) && bytes.Equal(raw, n.raw) {
		return r
	}
	if r.Level == 1 && e.Err == nil {
		e.Err = n.load(e.Nodes, r, nil) // only the cached copy has the filters
	}
	e.replace(r)
	return e.storeAs(rowstore.Relocated, r, raw, n.filters)
}

// reads reports whether the pass has to read a node.
func (p *Relocation) reads(r Ref) bool { return r.Level > 0 || p.Empties(r.Address.Segment) }

// relocateChildren returns a copy of an inner node with the new addresses of its children.
func (e *Editor) relocateChildren(n *node, from []byte, pass *Relocation) []byte {
	first := n.search(from)
	var wanted []Ref
	for i := first; i < n.count; i++ {
		if child := n.child(i); pass.reads(child) {
			wanted = append(wanted, child)
		}
	}
	readAhead(e.Nodes, wanted)
	var copied node
	copied.parse(bytes.Clone(n.raw), n.ref.Level)
	for i := first; i < n.count && pass.Next == nil; i++ {
		if i > first && n.ref.Level > 1 && pass.Budget <= 0 {
			pass.Next = n.appendKey(nil, i)
			break
		}
		e.relocate(n.child(i), from, pass).Address.Append(copied.addresses[:rowstore.AddressSize*i]) // overwrites the child's address
	}
	return copied.raw
}

package packed

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Cursor walks the rows of a tree in either direction. It keeps the nodes on its path,
// so a seek near the previous one reads nothing.
type Cursor struct {
	Nodes rowstore.Nodes
	Err   error // the first failure; the cursor finds nothing afterwards

	path    []frame // by level, up to top
	top     int
	valid   bool
	key     []byte
	scratch []byte
}

type frame struct {
	node
	at int
}

// start prepares a descent from the root r.
func (c *Cursor) start(r Ref) {
	for c.valid, c.top = false, int(r.Level); len(c.path) <= c.top; {
		c.path = append(c.path, frame{})
	}
}

func (c *Cursor) enter(r Ref) *frame {
	f := &c.path[r.Level]
	if c.Err == nil && (f.ref.Rows == 0 || f.ref.Address != r.Address) {
		c.Err = f.load(c.Nodes, r, &c.scratch)
	}
	if c.Err != nil {
		return nil
	}
	return f
}

// Seek moves to the first row at or after key, or with back to the last row before it.
func (c *Cursor) Seek(r Ref, key []byte, back bool) {
	if c.searchLeaf(r, key) || c.descend(r, key) {
		if !back {
			c.path[0].at--
		}
		c.Step(back)
	}
}

// Find moves to the row of a key, and reports whether there is one. Unlike Seek, it reads no
// second leaf for a key that follows the last row of its own.
func (c *Cursor) Find(r Ref, key []byte) bool {
	if !c.searchLeaf(r, key) && !c.descend(r, key) {
		return false
	}
	f := &c.path[0]
	c.valid = f.at < f.count
	if c.valid {
		c.key = f.appendKey(c.key[:0], f.at)
	}
	return c.valid && bytes.Equal(c.key, key)
}

// searchLeaf is descend for a key between two rows of the current leaf, and fails for any other.
func (c *Cursor) searchLeaf(r Ref, key []byte) bool {
	if !c.valid || c.path[c.top].ref != r {
		return false
	}
	f := &c.path[0]
	if rest, ok := bytes.CutPrefix(key, f.prefix); ok && f.at+1 < f.count && bytes.Equal(f.suffix(f.at+1), rest) {
		f.at++
		return true
	}
	f.at = f.search(key)
	return f.at > 0 && f.at < f.count
}

// descend sets the path to the place of key, which may be the end of a leaf.
func (c *Cursor) descend(r Ref, key []byte) bool {
	if c.start(r); r.Rows == 0 {
		return false
	}
	for f := c.enter(r); f != nil; f = c.enter(f.child(f.at)) {
		if f.at = f.search(key); f.ref.Level == 0 {
			return true
		}
	}
	return false
}

// Step moves from the current row to the next one, or with back to the previous one.
func (c *Cursor) Step(back bool) {
	c.valid = false
	by := 1
	if back {
		by = -1
	}
	f := &c.path[0]
	for level := 1; f.at+by < 0 || f.at+by >= f.count; level++ {
		if level > c.top {
			return
		}
		f = &c.path[level]
	}
	for f.at += by; f.ref.Level > 0; {
		if f = c.enter(f.child(f.at)); f == nil {
			return
		}
		if f.at = 0; back {
			f.at = f.count - 1
		}
	}
	c.key, c.valid = f.appendKey(c.key[:0], f.at), true
}

// Key returns the current key, valid until the cursor moves, or nil if there is no row.
func (c *Cursor) Key() []byte {
	if !c.valid {
		return nil
	}
	return c.key
}

// Length returns the length of the current row's value.
func (c *Cursor) Length() uint64 { return c.path[0].number(c.path[0].at) }

// Digest returns the SHA-256 of the current row's value.
func (c *Cursor) Digest() wire.Digest { return c.path[0].digest(c.path[0].at) }

// Row returns a copy of the current row.
func (c *Cursor) Row() Row {
	return Row{bytes.Clone(c.key), c.Digest(), c.Length()}
}

// Differ yields the changes that turn one tree into another, in key order. It skips the
// subtrees that both share.
type Differ struct {
	From []byte // if it is set before the first Next, lower keys are left out

	nodes    rowstore.Nodes
	old, new frontier
}

// frontier is what remains of one tree: rows and subtrees, the next one last.
type frontier []item

type item struct {
	entry
	height int // 0 for a row, else the level + 1
}

// NewDiffer starts to compare two trees.
func NewDiffer(nodes rowstore.Nodes, from, to Ref) *Differ {
	start := func(r Ref) frontier {
		if r.Rows == 0 {
			return nil
		}
		return frontier{{entry{Ref: r}, int(r.Level) + 1}}
	}
	return &Differ{nodes: nodes, old: start(from), new: start(to)}
}

func (f *frontier) pop() item {
	top := (*f)[len(*f)-1]
	*f = (*f)[:len(*f)-1]
	return top
}

// Next returns the next change, if there is one.
func (d *Differ) Next() (change Row, ok bool, err error) {
	for len(d.old)+len(d.new) > 0 {
		side := d.behind()
		if side == nil {
			continue
		}
		top := side.pop()
		if top.height == 0 && side == &d.old {
			return Row{Key: top.key, Length: Deleted}, true, nil
		} else if top.height == 0 {
			return Row{top.key, top.Digest, top.Rows}, true, nil
		}
		var u unpacked
		if err := u.read(d.nodes, top.Ref, top.key); err != nil {
			return Row{}, false, err
		}
		for _, e := range slices.Backward(u.entries) {
			below := bytes.Compare(e.key, d.From) < 0
			if !below || top.height > 1 { // a subtree that begins below may reach beyond
				*side = append(*side, item{e, top.height - 1})
			}
			if below {
				break
			}
		}
	}
	return Row{}, false, nil
}

// behind returns the side whose next item comes first. If both items are equal, it drops
// them and returns nil.
func (d *Differ) behind() *frontier {
	if len(d.old) == 0 {
		return &d.new
	} else if len(d.new) == 0 {
		return &d.old
	}
	a, b := &d.old[len(d.old)-1], &d.new[len(d.new)-1]
	order := cmp.Or(bytes.Compare(a.key, b.key), b.height-a.height)
	switch {
	case a.height == b.height && a.Digest == b.Digest && a.Rows == b.Rows && (a.height > 0 || order == 0):
		d.old.pop()
		d.new.pop()
		return nil
	case order < 0:
		return &d.old
	case order == 0 && a.height == 0: // the new row replaces it
		d.old.pop()
	}
	return &d.new
}

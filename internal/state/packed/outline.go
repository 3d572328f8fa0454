package packed

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// Outline walks the rows of some trees and the separators between their leaves in key order. It
// reads only the subtrees that the caller opens.
//
// A tree's shape depends on its history. The separators describe it without any digest, so
// a changed row leaves them alone, and an Assembler rebuilds the tree from both.
type Outline struct {
	nodes rowstore.Nodes
	ahead []Element                    // the next one last
	open  [shape.MaxLevel + 1]unpacked // by level; they hold the keys of ahead
}

// Element is a part of an Outline. Its key is valid until the first Open after it has been passed.
type Element struct {
	Ref
	Key  []byte
	Kind ElementKind
}

// ElementKind says what the fields of an Element mean.
type ElementKind uint8

// The kinds of elements.
const (
	ElementEnd       ElementKind = iota // follows all trees, and must not be passed
	ElementSeparator                    // Level is that of the node that holds it
	ElementSubtree                      // Key is a lower bound of its rows
	ElementRow                          // Digest and Rows are the digest and the length of its value
)

// NewOutline returns an empty one. end is above all keys.
func NewOutline(nodes rowstore.Nodes, end []byte) *Outline {
	return &Outline{nodes: nodes, ahead: []Element{{Key: end}}}
}

// Prepend adds a tree that is not empty. Its keys lie between lo and those of the earlier trees.
func (o *Outline) Prepend(root Ref, lo []byte) {
	o.ahead = append(o.ahead, Element{root, lo, ElementSubtree})
}

// Current returns the next element.
func (o *Outline) Current() *Element { return &o.ahead[len(o.ahead)-1] }

// Limit returns a key above all those of the current subtree.
func (o *Outline) Limit() []byte { return o.ahead[len(o.ahead)-2].Key }

// Pass drops the current element.
func (o *Outline) Pass() { o.ahead = o.ahead[:len(o.ahead)-1] }

// Open replaces the current subtree with the elements of its root.
func (o *Outline) Open() error {
	top := *o.Current()
	u := &o.open[min(top.Level, shape.MaxLevel)] // read refuses a higher level
	if err := u.read(o.nodes, top.Ref, top.Key); err != nil {
		return err
	}
	o.Pass()
	for i := range slices.Backward(u.entries) {
		e := &u.entries[i]
		if top.Level == 0 {
			o.ahead = append(o.ahead, Element{e.Ref, e.key, ElementRow})
			continue
		}
		o.Prepend(e.Ref, e.key)
		if i > 0 {
			o.ahead = append(o.ahead, Element{Ref{Level: top.Level}, e.key, ElementSeparator})
		}
	}
	return nil
}

var errOutline = fmt.Errorf("%w: the rows and separators form no tree", rowstore.ErrCorrupt)

// Assembler builds a tree from the rows and separators of an Outline, which need not be trusted. The keys
// of rows must strictly ascend, as must those of separators. Errors go to the Editor.
type Assembler struct {
	Editor *Editor
	open   []openNode // by level
}

// openNode is the last node of a level, which may get more entries.
type openNode struct {
	separator []byte
	entries   []entry
}

// Add appends a row to the current leaf. It keeps the key.
func (a *Assembler) Add(r Row) {
	if len(r.Key) > shape.MaxKey || r.Length >= numberMask {
		a.fail()
		return
	}
	a.append(0, r.entry())
}

// Separate ends the nodes below a level.
func (a *Assembler) Separate(key []byte, level uint8) {
	if level == 0 || level > shape.MaxLevel || len(key) > shape.MaxKey {
		a.fail()
	}
	for below := uint8(0); below < level && a.Editor.Err == nil; below++ {
		if e, ok := a.close(below); ok {
			a.append(below+1, e)
			a.open[below].separator = bytes.Clone(key)
		}
	}
}

// Finish returns the tree, and starts the next one.
func (a *Assembler) Finish() (root Ref) {
	if len(a.open) > 1 {
		a.Separate(nil, uint8(len(a.open)-1))
	}
	if len(a.open) > 0 {
		e, _ := a.close(uint8(len(a.open) - 1))
		root = e.Ref
	}
	a.open = nil
	return root
}

func (a *Assembler) append(level uint8, e entry) {
	if int(level) == len(a.open) {
		a.open = append(a.open, openNode{})
	}
	if n := &a.open[level]; len(n.entries) < shape.MaxEntries {
		n.entries = append(n.entries, e)
	} else {
		a.fail()
	}
}

func (a *Assembler) close(level uint8) (_ entry, ok bool) {
	if int(level) >= len(a.open) || len(a.open[level].entries) == 0 {
		a.fail()
	}
	if a.Editor.Err != nil {
		return entry{}, false
	}
	n, p := &a.open[level], &a.Editor.packer
	r := p.pack(level, n.entries, nil)
	n.entries = n.entries[:0]
	return entry{Ref: a.Editor.store(r, p.raw, nil), key: n.separator}, true
}

func (a *Assembler) fail() {
	if a.Editor.Err == nil {
		a.Editor.Err = errOutline
	}
}

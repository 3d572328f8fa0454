package packed

import (
	"bytes"
	"fmt"

	"github.com/tagma-db/tagma/internal/state/rowstore"
	"github.com/tagma-db/tagma/internal/state/shape"
)

// Outline visits the rows of a tree and the separators between its leaves in key order,
// until a visitor returns false. level is that of the node that holds the separator.
//
// A tree's shape depends on its history. The separators describe it without any digest, so
// a changed row leaves them alone, and an Assembler rebuilds the tree from both.
func Outline(nodes rowstore.Nodes, r Ref, row func(Row) bool, separator func(key []byte, level uint8) bool) (more bool, err error) {
	if r.Rows == 0 {
		return true, nil
	}
	var u unpacked
	if err := u.read(nodes, r, nil); err != nil {
		return false, err
	}
	for i, e := range u.entries {
		if r.Level == 0 {
			more = row(Row{e.key, e.Digest, e.Rows})
		} else if more = i == 0 || separator(e.key, r.Level); more {
			more, err = Outline(nodes, e.Ref, row, separator)
		}
		if !more {
			return false, err
		}
	}
	return true, nil
}

var errOutline = fmt.Errorf("%w: the rows and separators form no tree", rowstore.ErrCorrupt)

// Assembler builds a tree from what Outline has visited, which need not be trusted. The keys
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

package merkle

import "github.com/tagma-db/tagma/internal/base/wire"

// Stand says where in a tree a node stands, so that a source finds it without
// an index of digests.
type Stand struct {
	Level uint8  // any above the root's stands for the root
	Lo    []byte // keys of the node are from here on
}

// Encoding is the encoding of the node that stands at s, which may come from
// anyone, or nil if there is none. Root must have been called. The error is a
// *LostError.
func (t *Tree) Encoding(s Stand) ([]byte, error) {
	n, p := t.root.node, place{root: true}
	if n == nil {
		return nil, nil
	}
	for n.level > 0 && n.level > s.Level {
		i, _ := n.between(s.Lo, nil)
		var err error
		if n, p, err = t.child(n, p, i); err != nil {
			return nil, err
		}
	}
	var w wire.Writer
	n.encode(&w)
	return w.B, nil
}

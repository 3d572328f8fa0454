package packed

import "github.com/tagma-db/tagma/internal/state/rowstore"

// Hi returns the key before which the wanted node ends, or nil if it is the last of its level.
func (w Want) Hi() []byte { return w.hi }

// EncodeLeaf returns the wire encoding of the leaf with the given rows, whose keys strictly ascend.
func EncodeLeaf(rows []Row) []byte {
	entries := make([]entry, len(rows))
	for i := range rows {
		entries[i] = rows[i].entry()
	}
	return encode(0, entries, 0)
}

// reuseIntact resolves a Want with a subtree of f.Damaged, if all its nodes are readable. It
// leaves subtrees above level 1 to be taken apart, so that each call reads a bounded amount.
func (f *Fetch) reuseIntact(w Want, budget *int) bool {
	r, err := Locate(f.Editor.Nodes, f.Damaged, w.Level, w.Lo)
	if err != nil || r.Rows == 0 || r.Level > 1 || r.Digest != w.Digest || !readable(f.Editor.Nodes, r, new([]byte), budget) {
		return false
	}
	f.resolve(w, r)
	return true
}

func readable(nodes rowstore.Nodes, r Ref, scratch *[]byte, budget *int) bool {
	var n node
	ok := n.load(nodes, r, scratch) == nil
	for i := 0; ok && r.Level > 0 && i < n.count; i++ {
		*budget--
		ok = readable(nodes, n.child(i), scratch, budget)
	}
	return ok
}

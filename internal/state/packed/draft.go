package packed

import "github.com/tagma-db/tagma/internal/base/wire"

// SaveDraft stores what an unfinished Fetch has, and returns it as the Draft for a later one.
//
// A draft is only an index of complete subtrees, by their keys. Its other nodes have the zero digest, so they
// never match a wanted node, and it has the zero Ref where it knows nothing. Where this Fetch has stored
// nothing, the result points into the earlier draft. So its cost follows the nodes in flight, not the size of the tree.
func (f *Fetch) SaveDraft() Ref {
	switch {
	case f.Tree.Rows > 0:
		return f.Tree
	case f.root == nil || !f.root.advanced:
		return f.Draft
	}
	return f.draftOf(f.root)
}

func (f *Fetch) draftOf(p *incomplete) Ref {
	entries := make([]entry, len(p.entries))
	for i, e := range p.entries {
		if child := p.children[i]; child != nil && child.advanced {
			e.Ref = f.draftOf(child)
		} else if e.Address.Size == 0 {
			e.Ref = f.locate(f.Draft, p.Level-1, e.key)
			if e.Level != p.Level-1 {
				e.Ref = Ref{}
			}
		}
		entries[i] = e
	}
	r := f.Editor.packer.pack(p.Level, entries, nil)
	r.Digest, r.Rows = wire.Digest{}, 1
	return f.Editor.store(r, f.Editor.packer.raw, nil)
}

package engine

import "github.com/tagma-db/tagma/internal/state/rowstore"

// OpenStored is Engine.Stored for a store that no Engine has opened, and writes nothing. If the
// roots of the trees are lost, the result has only rows.
func OpenStored(store rowstore.Store, group uint64) (s Stored) {
	roots, _ := store.Peek(groupKey(spaceTrees, group))
	saved, native, err := decodeTrees(roots)
	if err == nil {
		s.trees = saved
	}
	if p, ok := store.(rowstore.Provider); ok && native {
		s.backend = p.Backend(store, 0)
	}
	if s.backend == nil {
		s.backend = rowstore.Emulate(store, groupKey(spaceNodes, group), 0)
	}
	return s
}

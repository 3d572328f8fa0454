package engine

import "github.com/tagma-db/tagma/internal/state/rowstore"

// RetainableBytes returns the size of the store if its disk has room for old versions, and otherwise 0.
func (e *Engine) RetainableBytes() int64 {
	if disk, ok := e.backend.(rowstore.Retainer); ok {
		return disk.RetainableBytes()
	}
	return 0
}

// EstimateRows counts the rows of the newest hashed checkpoint. It is an upper bound:
// a row that was overwritten or deleted since the last boundary counts twice.
func (e *Engine) EstimateRows() (rows uint64) {
	newest := &e.saved
	for _, v := range e.unsaved {
		if v.hashed {
			newest = &v.trees
		}
	}
	for _, tree := range newest.roots() {
		rows += tree.Rows
	}
	return rows
}

// FileBytes returns the size of the store's files, or 0 if it has none.
func (e *Engine) FileBytes() int64 {
	if files, ok := e.backend.(rowstore.Upkeep); ok {
		return files.FileBytes()
	}
	return 0
}

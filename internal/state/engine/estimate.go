package engine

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

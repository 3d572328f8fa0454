package engine

import (
	"bytes"
	"slices"
)

// Overlay returns a scratch copy of the current state, between two slots. Reads and writes give the
// results that they would give on e, but the writes stay in memory and e never sees them.
//
// The caller may only read and write rows, must bound what it writes, and must call EndReads
// on the copy before it uses e again.
func (e *Engine) Overlay() *Engine {
	o := Options{BufferBytes: int(^uint(0) >> 1)} // it never spills
	return &Engine{
		o:       o,
		caches:  rowCaches{limit: cacheLimit(o.BufferBytes)},
		backend: e.backend,
		values:  e.values,
		base:    e,
		active:  &buffer{},
		unsaved: append(slices.Clip(e.unsaved), &Version{own: e.active}),
		saved:   e.saved,
		partial: e.partial,
		gaps:    gaps{list: slices.Clone(e.gaps.list)},
	}
}

// hasPrefix reports whether a row with the prefix was written or deleted.
func (b *buffer) hasPrefix(prefix []byte) bool {
	c := bufferCursor{buffer: b}
	return bytes.HasPrefix(c.seek(prefix, false), prefix)
}

package engine

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// View is the state between two slots, which one other goroutine may read while the Engine goes on.
// A long read in the consensus loop would hold up votes and writes.
//
// Each tier stays as it was in its own way:
//
//	active buffer    the View shares its pages, and the Engine copies a page before it next writes to it
//	frozen buffers   they never change
//	saved trees      they never change, and their segments are not dropped while the View is open
//	saved values     the View reads a snapshot of the store
//
// All that pins memory and disk space, so a View must last only as long as one bounded read.
type View struct {
	// Rows may only be read.
	Rows *Engine

	from    *Engine
	rows    rowstore.FixedRows
	version uint64 // no later than that of its trees
}

// View returns the current state. The caller calls Close, on the Engine's goroutine.
func (e *Engine) View() *View {
	v := &View{from: e, rows: e.backend.FixRows(), version: e.garbage.saved}
	e.garbage.viewed = append(e.garbage.viewed, v.version)
	v.Rows = &Engine{backend: fixedBackend{e.backend, v.rows}, values: e.values, active: e.active.share(),
		saved: e.saved, partial: e.partial, gaps: gaps{list: slices.Clone(e.gaps.list)}}
	for _, frozen := range e.unsaved {
		v.Rows.unsaved = append(v.Rows.unsaved, &Version{own: frozen.own})
	}
	return v
}

// Close ends the View. Nobody may still be reading it.
func (v *View) Close() {
	v.Rows.EndReads()
	v.rows.Close()
	garbage := &v.from.garbage
	at := slices.Index(garbage.viewed, v.version)
	garbage.viewed = slices.Delete(garbage.viewed, at, at+1)
}

// share returns a copy of a buffer that later writes do not change. Chunks are append-only, so it copies no key or value.
func (b *buffer) share() *buffer {
	b.generation++
	return &buffer{pages: slices.Clone(b.pages), bounds: slices.Clone(b.bounds), chunks: slices.Clone(b.chunks), rows: b.rows, spill: b.spill,
		digests: b.digests, shared: true}
}

// ownPage returns page n for writing.
func (b *buffer) ownPage(n int) *page {
	if p := b.pages[n]; p.generation != b.generation {
		b.pages[n] = new(*p)
		b.pages[n].generation = b.generation
	}
	return b.pages[n]
}

// fixedBackend is a backend whose rows do not change.
type fixedBackend struct {
	rowstore.Backend
	rows rowstore.FixedRows
}

// Peek implements rowstore.Backend.
func (b fixedBackend) Peek(key []byte) ([]byte, bool) {
	value, ok := b.rows.Get(key)
	return bytes.Clone(value), ok
}

// NewReader implements rowstore.Backend.
func (b fixedBackend) NewReader() rowstore.Reader { return b.rows.NewReader() }

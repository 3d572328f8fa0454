package series

import (
	"bytes"
	"cmp"
	"io"
	"slices"

	"github.com/tagma-db/tagma/internal/state/engine"
)

const (
	// rewriteShare is the inverse of the share of a state that a layer repeats at least. A chain
	// has about so many layers.
	rewriteShare = 40
	// maxLayers bounds a chain whose state grows as fast as it is repeated.
	maxLayers = 100
)

// An Export yields the entries of a state in ascending order, each time that it is called.
type Export func(yield func(engine.Entry) bool) error

// Extend stages a layer with what a state has changed since the chain of an earlier backup,
// which may be empty, and returns the state's chain. It is safe for concurrent use.
//
// The layer repeats at least as much as has changed, so that the outdated entries of a chain
// stay in proportion to the state.
func (w *Writer) Extend(layers []Layer, state Export) ([]Layer, error) {
	return w.extend(layers, baseline{Series: w.Series, layers: layers}, state)
}

func (w *Writer) extend(layers []Layer, base baseline, state Export) ([]Layer, error) {
	var total, changed int64
	if len(layers) > 0 {
		err := base.compare(state, func(x *engine.Entry, d difference) bool {
			if d != removed {
				total += size(x)
			}
			if d == removed && base.prints != nil {
				changed += sizeBehind(x)
			} else if d != unchanged {
				changed += size(x)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	l, budget := Layer{}, max(total/rewriteShare, changed, 1)
	if len(layers) >= maxLayers || 2*changed >= total {
		layers, base.layers, budget = nil, nil, 1<<62
	} else {
		l.From = layers[len(layers)-1].To
	}
	var err error
	l.Part, err = w.stageUnique(func(to io.Writer) (err error) {
		l.To, err = writeLayer(to, base, state, l.From, budget)
		return err
	})
	return needed(append(slices.Clip(layers), l)), err
}

// writeLayer writes the changes, and about budget bytes of the state from a key on. It returns
// the key at which those end, or nil at the end of the state.
func writeLayer(to io.Writer, base baseline, state Export, from []byte, budget int64) (end []byte, err error) {
	out, err := newLayerWriter(to)
	if err != nil {
		return nil, err
	}
	err = base.compare(state, func(x *engine.Entry, d difference) bool {
		if budget <= 0 && end == nil && !bytes.Equal(x.Key, out.last) {
			end = bytes.Clone(x.Key)
		}
		repeats := end == nil && bytes.Compare(x.Key, from) >= 0
		if repeats && d != removed {
			budget -= size(x)
		}
		return !repeats && d == unchanged || out.add(x, d == removed)
	})
	return end, cmp.Or(out.close(), err)
}

// needed returns the newest layers that together have repeated every key.
func needed(layers []Layer) []Layer {
	wrapped, newest := false, layers[len(layers)-1]
	for i, l := range slices.Backward(layers) {
		if wrapped = wrapped || len(l.To) == 0; wrapped && bytes.Compare(l.From, newest.To) <= 0 {
			return layers[i:]
		}
	}
	return layers
}

type difference uint8

const (
	unchanged difference = iota
	written
	removed
)

// baseline is the earlier state with which a new one is compared.
type baseline struct {
	Series
	layers []Layer
	prints *fingerprints // nil if the layers have the values themselves
}

// same reports whether the next entry of a state has the value that it had before, which is nil for a new one.
func (b baseline) same(before, x *engine.Entry) bool {
	if b.prints != nil {
		return b.prints.same(before, x)
	}
	return before != nil && bytes.Equal(before.Value, x.Value)
}

// compare visits the entries of a state and those that only the layers have, until visit returns false.
func (b baseline) compare(state Export, visit func(*engine.Entry, difference) bool) error {
	m := b.merge(b.layers)
	old, more := m.next(), true
	err := state(func(x engine.Entry) bool {
		for ; more && old != nil && old.Compare(&x) < 0; old = m.next() {
			more = visit(old, removed)
		}
		d, before := written, old
		if old != nil && old.Compare(&x) != 0 {
			before = nil
		}
		if b.same(before, &x) {
			d = unchanged
		}
		if before != nil {
			old = m.next()
		}
		more = more && visit(&x, d)
		return more
	})
	for ; err == nil && more && old != nil; old = m.next() {
		more = visit(old, removed)
	}
	if b.prints != nil {
		b.prints.rewind()
	}
	return cmp.Or(m.close(), err)
}

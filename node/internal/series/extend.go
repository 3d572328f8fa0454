package series

import (
	"bytes"
	"cmp"
	"errors"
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
	// everything is a number of bytes that no state reaches.
	everything = 1 << 62
)

// An Export yields the entries of a state in ascending order, each time that it is called.
type Export func(yield func(engine.Entry) bool) error

var errUnfetched = errors.New("the value of a changed row was not fetched")

// Extend stages a layer with what a state has changed since the chain of an earlier backup,
// which may be empty, and returns the state's chain. It is safe for concurrent use.
func (w *Writer) Extend(layers []Layer, state Export) ([]Layer, error) {
	layers, _, err := w.extend(layers, state)
	return layers, err
}

// churn has the size of a state and that of its changes, in bytes.
type churn struct{ total, changed int64 }

func (c *churn) count(x *engine.Entry, d difference) {
	if d != removed {
		c.total += size(x)
	}
	if d != unchanged {
		c.changed += size(x)
	}
}

// replace counts a change of a state whose total is known. One of the entries may be nil.
func (c *churn) replace(before, x *engine.Entry) {
	if before != nil {
		c.total -= size(before)
	}
	if x != nil {
		c.total += size(x)
	}
	c.changed += size(cmp.Or(x, before))
}

// repeats returns how many bytes a layer repeats. That is at least as much as has changed, so that
// the outdated entries of a chain stay in proportion to the state.
func (c churn) repeats() int64 { return max(c.total/rewriteShare, c.changed, 1) }

// restarts reports whether a full copy costs no more than a layer would.
func (c churn) restarts() bool { return 2*c.changed >= c.total }

// extend also returns the size of the state.
func (w *Writer) extend(layers []Layer, state Export) (_ []Layer, total int64, err error) {
	base := baseline{w.Series, layers}
	var c churn
	if len(layers) > 0 && len(layers) < maxLayers {
		err := base.compare(state, func(x *engine.Entry, d difference) bool {
			c.count(x, d)
			return true
		})
		if err != nil {
			return nil, 0, err
		}
	}
	budget := c.repeats()
	if len(layers) >= maxLayers || c.restarts() {
		layers, base.layers, budget = nil, nil, everything
	}
	c = churn{}
	layers, err = w.addLayer(layers, budget, func(out *layerBuilder) error {
		return base.compare(state, func(x *engine.Entry, d difference) bool {
			c.count(x, d)
			return out.take(x, d)
		})
	})
	return layers, c.total, err
}

// addLayer stages a layer that repeats about budget bytes, and returns the new chain.
func (w *Writer) addLayer(layers []Layer, budget int64, fill func(*layerBuilder) error) ([]Layer, error) {
	b := &layerBuilder{budget: budget}
	if len(layers) > 0 {
		b.from = layers[len(layers)-1].To
	}
	part, err := w.stageUnique(func(to io.Writer) (err error) {
		if b.out, err = newLayerWriter(to); err != nil {
			return err
		}
		err = fill(b)
		return cmp.Or(b.out.close(), err, b.err)
	})
	return needed(append(slices.Clip(layers), Layer{part, b.from, b.end})), err
}

// layerBuilder writes the changes, and about budget bytes of the state from a key on. Those also end at
// a row whose value is not at hand.
type layerBuilder struct {
	out       *layerWriter
	from, end []byte // end is nil until it is known, and at the end of the state
	budget    int64
	err       error
}

// take is given, in ascending order, at least the changes and all entries between from and end. It reports whether to go on.
func (b *layerBuilder) take(x *engine.Entry, d difference) bool {
	absent := d != removed && x.Kind == engine.EntryDigest
	if absent && d == written {
		b.err = errUnfetched
		return false
	}
	repeats := b.end == nil && bytes.Compare(x.Key, b.from) >= 0
	spent := b.budget <= 0 && !bytes.Equal(x.Key, b.out.last)
	if repeats && (spent || absent) {
		b.end, repeats = bytes.Clone(x.Key), false
	}
	if repeats && d != removed {
		b.budget -= size(x)
	}
	return (!repeats && d == unchanged) || b.out.add(x, d == removed)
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
}

// compare visits the entries of a state and those that only the layers have, until visit returns false.
func (b baseline) compare(state Export, visit func(*engine.Entry, difference) bool) error {
	m := b.merge(b.layers)
	old, more := m.next(), true
	var x engine.Entry // it escapes, so all entries share it
	err := state(func(next engine.Entry) bool {
		x = next
		for ; more && old != nil && old.Compare(&x) < 0; old = m.next() {
			more = visit(old, removed)
		}
		d, before := written, old
		if old != nil && old.Compare(&x) != 0 {
			before = nil
		}
		if before != nil && before.Kind == x.Kind && bytes.Equal(before.Value, x.Value) {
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
	return cmp.Or(m.close(), err)
}

package engine

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/state/packed"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// cursor walks the keys of one tier. seek goes to the first key at or after key, or with
// back to the last one before it. Both moves return the new key, or nil at the end.
type cursor interface {
	seek(key []byte, back bool) []byte
	step(back bool) []byte
	length() uint64 // of the current value, or packed.Deleted
}

// forestCursor is a cursor over consecutive trees.
type forestCursor struct {
	packed.Cursor
	backend rowstore.Backend
	forest  forest
	at      int
}

// cursors returns the tiers of t, newest first.
func (t *trees) cursors(backend rowstore.Backend) (list []cursor) {
	for _, f := range []forest{{{tree: t.changes}}, t.partitions} {
		if len(f) > 0 && f[0].tree.Rows > 0 {
			list = append(list, &forestCursor{Cursor: packed.Cursor{Nodes: backend}, backend: backend, forest: f})
		}
	}
	return list
}

func (c *forestCursor) seek(key []byte, back bool) []byte {
	c.at, _ = c.forest[:len(c.forest)-1].search(partitionOf(key))
	c.Seek(c.forest[c.at].tree, key, back)
	return c.cross(back)
}

// find is seek that may return nil unless the key itself exists.
func (c *forestCursor) find(key []byte) []byte {
	c.at, _ = c.forest[:len(c.forest)-1].search(partitionOf(key))
	if !c.Find(c.forest[c.at].tree, key) {
		check(c.backend, c.Err)
		return nil
	}
	return c.Key()
}

// lacks is packed.Cursor.Lacks for the tree that would hold the key.
func (c *forestCursor) lacks(prefix []byte, rest int) bool {
	at, _ := c.forest[:len(c.forest)-1].search(partitionOf(prefix))
	return len(prefix) >= partitionPrefix && c.Lacks(c.forest[at].tree, prefix, rest)
}

func (c *forestCursor) step(back bool) []byte {
	c.Step(back)
	return c.cross(back)
}

// cross continues in the neighbouring tree at the end of this one.
func (c *forestCursor) cross(back bool) []byte {
	if key := c.Key(); key != nil {
		return key
	}
	if back && c.at > 0 {
		c.at--
		c.Seek(c.forest[c.at].tree, rowEnd, true)
	} else if !back && c.at+1 < len(c.forest) {
		c.at++
		c.Seek(c.forest[c.at].tree, nil, false)
	}
	check(c.backend, c.Err)
	return c.Key()
}

func (c *forestCursor) length() uint64 { return c.Length() }

// merger walks several tiers as one. For each key, the newest tier that has it counts.
type merger struct {
	tiers []cursor // newest first
	keys  [][]byte // where each tier stands
	back  bool
	top   int    // the tier of the current key
	key   []byte // nil at the end
}

func newMerger(tiers []cursor) merger { return merger{tiers: tiers, keys: make([][]byte, len(tiers))} }

func (m *merger) seek(key []byte, back bool) {
	m.back = back
	for i, tier := range m.tiers {
		m.keys[i] = tier.seek(key, back)
	}
	m.choose()
}

func (m *merger) step() {
	m.keys[m.top] = m.tiers[m.top].step(m.back)
	m.choose()
}

// choose finds the next key, and moves older tiers past it.
func (m *merger) choose() {
	var best []byte
	for i, key := range m.keys {
		if key == nil {
			continue
		}
		if best == nil {
			m.top, best = i, key
			continue
		}
		switch order := bytes.Compare(key, best); {
		case order == 0:
			m.keys[i] = m.tiers[i].step(m.back)
		case (order > 0) == m.back:
			m.top, best = i, key
		}
	}
	m.key = best
}

// find reports whether a row exists in the tiers from one on, and makes it the current
// one. It consults no more tiers than necessary, so step must not follow.
func (m *merger) find(key []byte, from int) bool {
	for m.top = from; m.top < len(m.tiers); m.top++ {
		if trees, ok := m.tiers[m.top].(*forestCursor); ok {
			m.key = trees.find(key)
		} else {
			m.key = m.tiers[m.top].seek(key, false)
		}
		if bytes.Equal(m.key, key) {
			return m.length() != packed.Deleted
		}
	}
	return false
}

// lacks reports whether it can tell, without reading a leaf, that no tier has a key that
// continues prefix with rest bytes. A seek must follow.
func (m *merger) lacks(prefix []byte, rest int) bool {
	for _, tier := range slices.Backward(m.tiers) {
		if trees, ok := tier.(*forestCursor); ok {
			if !trees.lacks(prefix, rest) {
				return false
			}
		} else if bytes.HasPrefix(tier.seek(prefix, false), prefix) {
			return false
		}
	}
	return true
}

func (m *merger) length() uint64 { return m.tiers[m.top].length() }

// row returns the current row of a merger whose tiers are trees.
func (m *merger) row() packed.Row { return m.tiers[m.top].(*forestCursor).Row() }

// lookup is find and row. An absent row has the length packed.Deleted.
func (m *merger) lookup(key []byte) packed.Row {
	if !m.find(key, 0) {
		return packed.Row{Key: key, Length: packed.Deleted}
	}
	return packed.Row{Key: key, Value: m.tiers[m.top].(*forestCursor).Digest(), Length: m.length()}
}

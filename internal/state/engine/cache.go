package engine

import (
	"bytes"
	"slices"
)

// rowCaches share one limit, because most rows in use are usually of one kind. Each has two generations:
// when the young ones are full they replace the old ones, from which entries are promoted as they are used.
type rowCaches struct {
	list  []*rowCache // at most maxCaches
	size  int         // bytes of all young generations
	limit int

	residents      residents
	keepsResidents bool
}

// newRowCaches takes Options.BufferBytes.
func newRowCaches(bufferBytes int) rowCaches {
	return rowCaches{limit: cacheLimit(bufferBytes), keepsResidents: true}
}

func cacheLimit(bufferBytes int) int { return bufferBytes / 16 * maxCaches }

// of returns the cache for a rest, or one that keeps nothing.
func (all *rowCaches) of(rest int) *rowCache {
	for _, c := range all.list {
		if c.rest == rest {
			return c
		}
	}
	if len(all.list) == maxCaches || rest < 0 {
		return &rowCache{rest: rest, all: new(rowCaches)}
	}
	c := &rowCache{rest: rest, all: all}
	all.list = append(all.list, c)
	return c
}

func (all *rowCaches) grow(size int) {
	if all.size += size; all.size <= all.limit {
		return
	}
	all.size = 0
	all.residents.age()
	for _, c := range all.list {
		c.young, c.old, c.last = nil, c.young, nil // a reused map would keep the room of its largest generation
	}
}

// rowCache remembers the answers of First for one length of the key's rest; Get is First with no rest.
type rowCache struct {
	rest       int
	young, old map[string]*cachedRow // by prefix
	all        *rowCaches

	// Kinds of rows differ in the length of their keys, so most writes need no lookup in a
	// cache that serves another kind.
	lengths [256]bool // of every prefix that was ever added, modulo 256

	// A row is usually written right after it was read.
	lastPrefix []byte
	last       *cachedRow // the entry of lastPrefix in young, or nil
}

// cachedRow is a key followed by its value, or nil if there is no row. Readers may still
// hold the bytes, so a write replaces them.
type cachedRow struct{ row []byte }

const (
	maxCaches     = 3  // each costs every write a lookup
	entryOverhead = 72 // bytes
)

func (c *rowCache) get(prefix []byte) *cachedRow {
	if !c.lengths[uint8(len(prefix))] {
		return nil
	}
	if c.last != nil && bytes.Equal(prefix, c.lastPrefix) {
		return c.last
	}
	entry := c.young[string(prefix)]
	if entry != nil {
		c.remember(prefix, entry)
	} else if entry = c.old[string(prefix)]; entry != nil {
		c.add(prefix, entry)
	}
	return entry
}

func (c *rowCache) remember(prefix []byte, entry *cachedRow) {
	c.lastPrefix, c.last = append(c.lastPrefix[:0], prefix...), entry
}

// admits reports whether a row is small enough to be cached.
func (c *rowCache) admits(size int) bool { return size <= c.all.limit/(16*maxCaches) }

func (c *rowCache) add(prefix []byte, entry *cachedRow) {
	if c.young == nil {
		c.young = map[string]*cachedRow{}
	}
	c.young[string(prefix)], c.lengths[uint8(len(prefix))] = entry, true
	c.remember(prefix, entry)
	c.all.grow(len(prefix) + len(entry.row) + entryOverhead)
}

// wrote updates the answer that a write affects.
func (c *rowCache) wrote(key, value []byte, op Op) {
	if len(key) < c.rest {
		return
	}
	prefix := key[:len(key)-c.rest]
	switch entry := c.get(prefix); {
	case entry == nil, entry.row != nil && bytes.Compare(key, entry.row[:len(key)]) > 0:
	case op == Delete || !c.admits(len(key)+len(value)):
		delete(c.young, string(prefix))
		delete(c.old, string(prefix))
		c.last = nil
	default:
		before := len(entry.row)
		entry.row = slices.Concat(key, value)
		c.all.grow(len(entry.row) - before)
	}
}

package rowstore

import (
	"bytes"
	"sync"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// Values caches the large values of rows. Any goroutine may use it.
//
// A lookup of a large value in the store costs tens of microseconds, and a list or a watcher of previous
// values needs one for each key. The reader has already found the row in a tree, which has the SHA-256 of
// its value, so the cache is keyed by that digest. An entry therefore never becomes stale: after a write
// or a restore, the row has another digest, and a reader of an older state still finds its own value.
//
// Written values displace the oldest entries. Values that were only read take free room and displace
// nothing, so that a scan of a large store does not empty the cache.
type Values struct {
	mu          sync.RWMutex
	entries     map[wire.Digest]*cachedValue // bounded by limit
	ring        cachedValue                  // its newer is the oldest entry, and its older the newest
	size, limit int                          // bytes
}

type cachedValue struct {
	digest       wire.Digest
	value        []byte
	older, newer *cachedValue
}

const (
	// MinCachedValue is the length in bytes below which a value is not worth an entry.
	MinCachedValue = 512

	valueOverhead = 160 // bytes of an entry and of its place in the map
	largestShare  = 16  // a value takes at most this part of the cache
)

// NewValues returns an empty cache of at most limit bytes.
func NewValues(limit int) *Values {
	c := &Values{entries: map[wire.Digest]*cachedValue{}, limit: limit}
	c.ring.older, c.ring.newer = &c.ring, &c.ring
	return c
}

// Get returns the value with a digest, or nil. The caller must not modify it.
func (c *Values) Get(digest wire.Digest) []byte {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if entry := c.entries[digest]; entry != nil {
		return entry.value
	}
	return nil
}

// AddWritten keeps a copy of a new value, in place of the oldest ones.
func (c *Values) AddWritten(digest wire.Digest, value []byte) { c.add(digest, value, true) }

// AddRead keeps a copy of a value if there is free room for it.
func (c *Values) AddRead(digest wire.Digest, value []byte) { c.add(digest, value, false) }

func (c *Values) add(digest wire.Digest, value []byte, displace bool) {
	if len(value) < MinCachedValue {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	fits := displace || c.size+len(value)+valueOverhead <= c.limit
	if !fits || len(value) > c.limit/largestShare || c.entries[digest] != nil {
		return
	}
	entry := &cachedValue{digest: digest, value: bytes.Clone(value), older: c.ring.older, newer: &c.ring}
	entry.older.newer, c.ring.older = entry, entry
	c.entries[digest] = entry
	c.size += cap(entry.value) + valueOverhead
	c.shrink()
}

// Remove frees the room of a value whose row was replaced or deleted.
func (c *Values) Remove(digest wire.Digest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if entry := c.entries[digest]; entry != nil {
		c.unlink(entry)
	}
}

// SetLimit changes the limit, in bytes.
func (c *Values) SetLimit(limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limit
	c.shrink()
}

func (c *Values) shrink() {
	for c.size > c.limit {
		c.unlink(c.ring.newer)
	}
}

func (c *Values) unlink(entry *cachedValue) {
	entry.older.newer, entry.newer.older = entry.newer, entry.older
	delete(c.entries, entry.digest)
	c.size -= cap(entry.value) + valueOverhead
}

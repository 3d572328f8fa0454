package storage

import (
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// Cache is the read cache of any number of PebbleRows, so that the stores of one process
// can share one budget. It holds Pebble's blocks and the inner nodes of Merkle trees.
type Cache struct {
	blocks     *pebble.Cache
	blockBytes int64
	shards     int64 // equal parts of blocks; Pebble caches no block that is larger than one

	growing sync.Mutex
	stores  int64  // that are open
	stored  int64  // bytes of their tables
	release func() // ends the reservation of the part of blocks that they do not need yet
	needs   map[*PebbleRows]cacheNeeds

	mu          sync.Mutex
	nodes       map[nodeKey][]byte
	size, limit int64 // bytes of nodes
}

type nodeKey struct {
	owner   *treeFiles
	address rowstore.Address
}

// NewCache returns a cache with the given limits. Pebble counts the memtables of all
// stores against blockBytes, of which small stores use only a part.
func NewCache(blockBytes, nodeBytes int64) *Cache {
	blocks, shards := newBlockCache(blockBytes)
	return &Cache{blocks: blocks, blockBytes: blockBytes, shards: shards, release: func() {},
		needs: map[*PebbleRows]cacheNeeds{}, nodes: map[nodeKey][]byte{}, limit: nodeBytes}
}

// Pebble gives a cache four shards for each CPU, or four in all if that would make them smaller than
// pebbleMinShardBytes. That is too small: the memtables take up to a third of each shard, and with long
// keys the top block of an index has over 3 MiB.
const (
	pebbleMinShards     = 4
	pebbleMinShardBytes = 4 << 20
	minShardBytes       = 8 << 20
)

// newBlockCache returns a cache whose shards have at least minShardBytes, or are as few as Pebble allows.
// Pebble exports no way to choose their number. So this asks for a cache that is small enough to get
// the fewest, and enlarges it with a negative reservation.
func newBlockCache(size int64) (cache *pebble.Cache, shards int64) {
	shards = pebbleMinShards * int64(runtime.GOMAXPROCS(0))
	if size/shards >= minShardBytes {
		return pebble.NewCache(size), shards
	}
	asked := min(size, shards*pebbleMinShardBytes-1)
	cache = pebble.NewCache(asked)
	cache.Reserve(int(asked - size))
	return cache, pebbleMinShards
}

// The block cache may use minBlockBytes, storeBytes for each store, and a part of what is stored.
// The page cache has the same blocks, so a scan of a small store should not copy all of it.
const (
	minBlockBytes = 8 << 20
	storeBytes    = 8 << 20 // the two memtables of a small store
	cachedShare   = 4
)

// shardIndexes is how many of the largest index blocks each shard should hold beside the memtables.
const shardIndexes = 4

// grow adds to the number of stores and to the bytes of their tables. Either may be negative.
func (c *Cache) grow(stores, bytes int64) {
	c.growing.Lock()
	defer c.growing.Unlock()
	c.stores, c.stored = c.stores+stores, c.stored+bytes
	c.resize()
}

// setNeeds replaces the needs of a store. The zero value removes them.
func (c *Cache) setNeeds(r *PebbleRows, needs cacheNeeds) {
	c.growing.Lock()
	defer c.growing.Unlock()
	if c.needs[r] = needs; needs == (cacheNeeds{}) {
		delete(c.needs, r)
	}
	c.resize()
}

// resize reserves the part of the block cache that the stores may not use. The caller holds c.growing.
func (c *Cache) resize() {
	var memTables, index int64
	for _, n := range c.needs {
		memTables, index = memTables+n.memTables, max(index, n.index)
	}
	usual := minBlockBytes + c.stores*storeBytes + c.stored/cachedShare
	needed := memTables + max(minBlockBytes, c.shards*shardIndexes*index)
	c.release()
	c.release = c.blocks.Reserve(int(max(c.blockBytes-max(usual, needed), 0)))
}

// Close releases the cache once the stores that use it are closed too.
func (c *Cache) Close() { c.blocks.Unref() }

// DropNodes frees the cached tree nodes. Only writes need many of them, and each is one
// read from the page cache away.
func (c *Cache) DropNodes() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes, c.size = map[nodeKey][]byte{}, 0
}

func (c *Cache) node(key nodeKey) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[key]
}

// addNode evicts at random, which suits checkpoints: each sweeps the tree in key order.
func (c *Cache) addNode(key nodeKey, raw []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.size += int64(cap(raw) - cap(c.nodes[key]))
	if c.nodes[key] = raw; c.size <= c.limit {
		return
	}
	for victim := range c.nodes {
		if c.remove(victim); c.size <= c.limit {
			return
		}
	}
}

func (c *Cache) evictNodes(owner *treeFiles, addresses []rowstore.Address) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range addresses {
		c.remove(nodeKey{owner, a})
	}
}

func (c *Cache) remove(key nodeKey) {
	c.size -= int64(cap(c.nodes[key]))
	delete(c.nodes, key)
}

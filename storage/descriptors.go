package storage

import (
	"runtime"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

const (
	// storeFiles are the descriptors for a store's lock, directories and manifest, and for the files that it is writing.
	storeFiles = 16

	// filesPerLevel is for a merge, which reads a table of every level and sublevel at once, and opens it again for readahead.
	filesPerLevel = 2

	shardTables = 32 // the fewest in one shard of sharedTables
)

// sharedTables keeps the sstables of any number of stores open. It lasts as long as the process.
var sharedTables = sync.OnceValue(func() *pebble.FileCache {
	size := fdlimit.Process.Tables()
	return pebble.NewFileCache(max(1, min(runtime.GOMAXPROCS(0), size/shardTables)), size)
})

// limitOpenTables replaces Pebble's default, which is 1,000 for each store whatever the limit is.
func limitOpenTables(options *pebble.Options, shared bool) {
	options.MaxOpenFiles = min(options.MaxOpenFiles, fdlimit.Process.Tables())
	if shared {
		options.FileCache = sharedTables()
	}
}

// reserveDescriptors follows the number of tree files, which all stay open. The caller holds t.writing.
func (t *treeFiles) reserveDescriptors() {
	if t.descriptors != nil {
		t.descriptors.Reserve(storeFiles + len(t.files()) + len(t.dropped))
	}
}

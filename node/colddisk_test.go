package node

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
)

// coldDisk takes a millisecond for each read of a store's files that misses its page cache of 4 to 8 MiB.
type coldDisk struct {
	storage.FS

	mu         sync.Mutex
	young, old map[coldPage]bool
}

type coldPage struct {
	path   string
	number int64
}

type coldFile struct {
	vfs.File
	disk *coldDisk
	path string
}

func newColdDisk() *coldDisk {
	return &coldDisk{FS: storage.Disk(), young: map[coldPage]bool{}}
}

func (d *coldDisk) wrap(path string, f vfs.File, err error) (vfs.File, error) {
	if err == nil && (strings.HasSuffix(path, ".sst") || strings.HasSuffix(path, ".tree")) {
		f = coldFile{f, d, path}
	}
	return f, err
}

func (d *coldDisk) Open(path string, o ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.Open(path, o...)
	return d.wrap(path, f, err)
}

func (d *coldDisk) Create(path string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := d.FS.Create(path, category)
	return d.wrap(path, f, err)
}

// cached reports whether all pages of a read are in the cache, and adds them if asked to.
func (f coldFile) cached(offset int64, size int, add bool) bool {
	d, all := f.disk, true
	d.mu.Lock()
	defer d.mu.Unlock()
	for p := (coldPage{f.path, offset >> 12}); p.number<<12 < offset+int64(size); p.number++ {
		all = all && (d.young[p] || d.old[p])
		if add {
			d.young[p] = true
		}
		if len(d.young) == 1024 {
			d.young, d.old = map[coldPage]bool{}, d.young
		}
	}
	return all
}

func (f coldFile) ReadAt(p []byte, offset int64) (int, error) {
	if !f.cached(offset, len(p), false) {
		<-time.After(time.Millisecond)
	}
	f.cached(offset, len(p), true)
	return f.File.ReadAt(p, offset)
}

func coldPut(i int) kv.Put {
	value := make([]byte, 128)
	for j := range value {
		value[j] = byte(rand.Uint32())
	}
	return kv.Put{Key: fmt.Appendf(nil, "/k/%032d", i), Value: value}
}

// BenchmarkColdDisk has 64 callers get and overwrite random keys of 500,000, on one node with a coldDisk.
func BenchmarkColdDisk(b *testing.B) {
	const keys, perTxn, loaders = 500_000, 100, 8
	c := newCluster(b, 1)
	c.start(0)
	c.run(loaders, func(caller, n int) kv.Op {
		first, txn := (n*loaders+caller)*perTxn, kv.Txn{}
		if first >= keys {
			return nil
		}
		for i := range perTxn {
			txn.Then = append(txn.Then, coldPut(first+i))
		}
		return txn
	})
	c.stop(0)
	c.startOn(0, newColdDisk())
	measure := func(unit string, op func(kv.Put) kv.Op) {
		end := time.Now().Add(10 * time.Second)
		rate, _ := c.run(64, func(_, _ int) kv.Op {
			if time.Now().After(end) {
				return nil
			}
			return op(coldPut(rand.IntN(keys)))
		})
		b.ReportMetric(rate, unit)
	}
	for b.Loop() {
		measure("gets/s", func(p kv.Put) kv.Op { return kv.Range{Interval: kv.Interval{Key: p.Key}} })
		measure("puts/s", func(p kv.Put) kv.Op { return p })
	}
}

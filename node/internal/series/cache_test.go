package series

import (
	"errors"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// fullDisk fails to write a file, or even to create it.
func fullDisk(disk vfs.FS, creates bool) vfs.FS {
	return errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if !creates || op.Kind == errorfs.OpFileWriteAt {
			return syscall.ENOSPC
		}
		return nil
	}))
}

func TestFullCacheDiskFailsNoBackup(t *testing.T) {
	f := newEncrypted(t, 10_000) // their trees exceed the buffers
	_, _, _ = f.add()
	for _, creates := range []bool{false, true} {
		f.put(9999)
		w := must(f.Create(f.recipients()))
		cache := must(w.OpenCache(f.cache))
		chains, disk := must(cache.Recall()), cache.dir.fs
		cache.dir.fs = fullDisk(disk, creates)
		must(f.extendCached(cache, &chains[0]))
		cache.dir.fs = disk
		must(f.extendCached(cache, &Chain{Group: 1})) // a later group must not hide the failure
		x := &Index{Genesis: must(w.Put([]byte("the genesis"))), Chains: chains}
		name := must(w.Commit(x))
		f.want[name] = must(digestOf(f.state.export()))
		if err := cache.Save(name, x); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("saving an incomplete cache gives %v", err)
		}
		must(0, errors.Join(cache.Close(), w.Close()))
	}
	if _, _, uncached := f.add(); uncached != nil {
		t.Errorf("the earlier cache is lost: %v", uncached)
	}
	f.requireRestorable(f.reader())
}

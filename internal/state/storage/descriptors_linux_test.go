package storage

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// underFileLimit repeats the test in a process of its own with a lower limit, and reports whether this is that process.
func underFileLimit(t *testing.T, limit uint64) bool {
	t.Parallel()
	if os.Getenv("LIMIT_FOR_TEST") == "" {
		binary, err := os.Executable()
		must(t, err)
		cmd := exec.Command(binary, "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "LIMIT_FOR_TEST=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return false
	}
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: limit, Max: limit}))
	return true
}

func TestStoresHaveMoreTablesThanDescriptors(t *testing.T) {
	const limit, stores, tables, treeFiles = 128, 8, 12, 2 // too few tables for a merge
	if !underFileLimit(t, limit) {
		return
	}
	for range stores {
		before := fdlimit.Process.Unreserved()
		r, err := OpenPebble(Disk(), t.TempDir(), PebbleOptions{ShareDescriptors: true})
		must(t, err)
		defer func() { must(t, r.Close()) }()
		for i := range tables {
			key := fmt.Appendf(nil, "k%02d", i)
			r.Set(key, key)
			r.Commit(uint64(i + 1))
			_, err := r.Flush()
			must(t, err)
			if _, ok := r.Peek(key); !ok {
				t.Fatalf("%s is missing: %v", key, r.Err())
			}
		}
		for range treeFiles {
			_, err := r.trees.AppendCached(rowstore.Leaves, []byte("a segment of its own"), nil)
			must(t, err)
		}
		if reserved := before - fdlimit.Process.Unreserved(); reserved != storeFiles {
			t.Fatalf("a store reserves %d descriptors, want %d", reserved, storeFiles)
		}
	}
}

// A full disk leaves more flushes unmerged than the process has descriptors, and one merge reads them all.
func TestStoreOutgrowsItsFileLimit(t *testing.T) {
	const limit, files = 64, 80
	if !underFileLimit(t, limit) {
		return
	}
	dir, disk := t.TempDir(), &tightDisk{FS: Disk()}
	r, err := OpenPebble(disk, dir, PebbleOptions{ShareDescriptors: true})
	must(t, err)
	for kib, left := 2<<10, files; left > 0; kib, left = 2, left-1 {
		batch := r.Backend(r, 1).(backend).NewSortedBatch(2 << 20)
		setRandom(batch, "row", kib)
		batch.Commit()
	}
	must(t, r.Err())
	if unmerged := r.db.Metrics().Levels[0].Sublevels; unmerged <= limit {
		t.Fatalf("only %d flushes are unmerged", unmerged)
	}
	must(t, r.Close())
	r, err = OpenPebble(Disk(), dir, PebbleOptions{ShareDescriptors: true})
	must(t, err)
	defer func() { must(t, r.Close()) }()
	rows := 0
	r.Scan(nil, nil, func(_, _ []byte) bool { rows++; return true })
	if r.Err() != nil || rows == 0 {
		t.Fatalf("a scan finds %d rows: %v", rows, r.Err())
	}
	must(t, r.db.Compact(t.Context(), []byte{ownPrefix}, []byte{endPrefix}, false))
	readNodes(t, r, appendNodes(t, r, files))
	must(t, r.Err())
}

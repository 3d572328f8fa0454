package storage

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/fdlimit"
)

// The test runs in a process of its own, because it lowers the limit.
func TestStoresHaveMoreTablesThanDescriptors(t *testing.T) {
	t.Parallel()
	if os.Getenv("LIMIT_FOR_TEST") == "" {
		binary, err := os.Executable()
		must(t, err)
		cmd := exec.Command(binary, "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "LIMIT_FOR_TEST=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	const limit, stores, tables, treeFiles = 128, 8, 12, 2 // too few tables for a merge
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: limit, Max: limit}))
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
			_, err := r.trees.Append([]byte("a segment of its own"), false)
			must(t, err)
		}
		want, deadline := storeFiles+treeFiles+filesPerLevel*tables, time.Now().Add(2*time.Minute)
		for poll := time.Tick(time.Millisecond); before-fdlimit.Process.Unreserved() != want; {
			if now := <-poll; now.After(deadline) {
				t.Fatalf("a store reserves %d descriptors, want %d", before-fdlimit.Process.Unreserved(), want)
			}
		}
	}
}

package storage

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"testing"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

// appendNodes appends until the store has so many tree files.
func appendNodes(t *testing.T, r *PebbleRows, files int) (nodes []rowstore.Address) {
	for len(r.trees.files()) < files {
		a, err := r.trees.AppendCached(rowstore.Leaves, fmt.Append(nil, "node ", len(nodes)), nil)
		must(t, err)
		nodes = append(nodes, a)
	}
	return nodes
}

func readNodes(t *testing.T, r *PebbleRows, nodes []rowstore.Address) {
	for i, a := range nodes {
		if raw, err := r.trees.Read(a, new([]byte)); err != nil || string(raw) != fmt.Sprint("node ", i) {
			t.Errorf("node %d reads as %q: %v", i, raw, err)
			return
		}
	}
}

func TestTreeFilesAreReadWhileOthersTakeTheirDescriptors(t *testing.T) {
	r, err := OpenPebble(Disk(), t.TempDir(), PebbleOptions{})
	must(t, err)
	pool := r.trees.pool
	pool.mu.Lock()
	pool.limit = func() int { return 2 }
	pool.mu.Unlock()
	nodes := appendNodes(t, r, 8)
	must(t, r.trees.sync())
	readNodes(t, r, nodes) // the last file must stay writable
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for range 100 {
				readNodes(t, r, nodes)
			}
		})
	}
	defer readers.Wait()
	later := appendNodes(t, r, 16)
	readers.Wait()
	readNodes(t, r, later)

	must(t, os.Remove(r.trees.path(nodes[0].Segment)))
	if _, err := r.trees.Read(nodes[0], new([]byte)); !errors.Is(err, ErrDamaged) {
		t.Errorf("a file that vanished while it was closed: %v", err)
	}
	must(t, r.Close())
	if _, err := r.trees.Read(nodes[1], new([]byte)); !errors.Is(err, os.ErrClosed) || pool.open.Len() > 0 {
		t.Errorf("the closed store has %d files open, and a read ends with %v", pool.open.Len(), err)
	}
}

package host

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/kv"
)

// Beside writes no checkpoint can be retaken, and the next one is seconds away.
func TestDefragmentationNeedsOnlyItsOwnCheckpoint(t *testing.T) {
	l, run := storeAt(t, protocol.Newest)
	put := kv.Put{Key: []byte("k")}
	run(kv.Compact{Revision: run(put).Revision})
	run(kv.Sweep{Defragment: true})
	if !l.host.defrag.busy() {
		t.Fatal("no defragmentation has started")
	}
	own := l.host.Stable()
	for range 3 {
		run(put)
	}
	if l.host.defrag.busy() || l.host.Stable() != own {
		t.Errorf("still defragmenting: %v; checkpoint %d has followed %d", l.host.defrag.busy(), l.host.Stable(), own)
	}
}

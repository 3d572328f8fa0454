package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tagma-db/tagma/internal/state/rowstore"
)

func TestNodesOfEveryStreamSurviveAPowerLoss(t *testing.T) {
	disk := vfs.NewCrashableMem()
	b := openBackend(t, disk)
	_, err := b.AppendCached(rowstore.Leaves, make([]byte, 1<<20), nil) // a small store has only one stream
	must(t, err)
	nodes := map[uint32]rowstore.Address{}
	for stream := range rowstore.Streams {
		a, err := b.AppendCached(stream, []byte{byte(stream)}, nil)
		must(t, err)
		nodes[a.Segment] = a
	}
	if len(nodes) != int(rowstore.Streams) {
		t.Errorf("the streams share %d segments", len(nodes))
	}
	batch := b.NewBatch(0)
	batch.SetApplied(1, nil)
	batch.Commit()
	_, err = b.Flush()
	must(t, err)
	crashed := disk.CrashClone(vfs.CrashCloneCfg{})
	must(t, b.Close())
	b = openBackend(t, crashed)
	for _, a := range nodes {
		_, err := b.Read(a, nil)
		must(t, err)
	}
	must(t, b.Close())
}

// A node may have thousands of small stores, and each open file costs a descriptor and a sync.
func TestStreamsOfASmallStoreShareOneFile(t *testing.T) {
	r := mustOpenRows(t, vfs.NewMem())
	b, segments := r.Backend(r, 1<<20).(backend), map[uint32]bool{}
	for stream := range rowstore.Streams {
		a, err := b.AppendCached(stream, []byte{byte(stream)}, nil)
		must(t, err)
		segments[a.Segment] = true
	}
	if len(segments) != 1 {
		t.Errorf("the streams have %d files", len(segments))
	}
	must(t, b.Close())
}

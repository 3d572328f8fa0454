package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	ingestPrefix     = "ingest-" // of a table file that Pebble has not taken yet
	ingestTableBytes = 16 << 20  // after which the next table begins
	minAvoidedBytes  = 1 << 20   // of a table that is worth not overlapping
)

// ingestion writes ascending keys straight into table files, which Pebble then adds in one
// step. Unlike a batch, it keeps no copy of the rows in memory.
type ingestion struct {
	r     *PebbleRows
	table *sstable.Writer // the last of paths; nil before the first key
	paths []string
	// ahead are the store's larger tables that begin after the last key, in the order of
	// their first keys. A new table that spanned one would make a compaction rewrite it.
	ahead []pebble.SSTableInfo
}

func newIngestion(r *PebbleRows) *ingestion {
	ahead := slices.DeleteFunc(r.tables(), func(t pebble.SSTableInfo) bool { return t.Size < minAvoidedBytes })
	slices.SortFunc(ahead, func(x, y pebble.SSTableInfo) int { return bytes.Compare(x.Smallest.UserKey, y.Smallest.UserKey) })
	return &ingestion{r: r, ahead: ahead}
}

// Set implements sink.
func (in *ingestion) Set(key, value []byte, _ *pebble.WriteOptions) error {
	if err := in.advance(key); err != nil {
		return err
	}
	return in.table.Set(key, value)
}

// Delete implements sink.
func (in *ingestion) Delete(key []byte, _ *pebble.WriteOptions) error {
	if err := in.advance(key); err != nil {
		return err
	}
	return in.table.Delete(key)
}

// advance makes table the one that takes key.
func (in *ingestion) advance(key []byte) error {
	spans := false
	for ; len(in.ahead) > 0 && bytes.Compare(in.ahead[0].Smallest.UserKey, key) <= 0; in.ahead = in.ahead[1:] {
		spans = spans || bytes.Compare(in.ahead[0].Largest.UserKey, key) < 0
	}
	if in.table != nil && !spans && in.table.Raw().EstimatedSize() < ingestTableBytes {
		return nil
	}
	if err := in.Close(); err != nil {
		return err
	}
	r := in.r
	path := r.fsys.PathJoin(r.dir, fmt.Sprintf("%s%d.sst", ingestPrefix, len(in.paths)))
	file, err := gate{r.fsys, r}.Create(path, vfs.WriteCategoryUnspecified) // which syncs the tree files
	if err != nil {
		return err
	}
	// Writeback starts early, so that the final sync does not flood the disk on which the WAL waits.
	file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: treeWriteSize})
	options := r.options(r.fsys, PebbleOptions{}).MakeWriterOptions(0, r.db.TableFormat())
	in.table, in.paths = sstable.NewWriter(objstorageprovider.NewFileWritable(file), options), append(in.paths, path)
	return nil
}

// Commit implements sink. The tables are durable at once, so all earlier batches are
// flushed first: what a crash leaves must be a prefix of the steps.
func (in *ingestion) Commit(*pebble.WriteOptions) error {
	closed := in.Close()
	if _, err := in.r.Flush(); closed != nil || err != nil {
		return errors.Join(closed, err)
	}
	defer in.r.measure()
	return in.r.db.Ingest(context.Background(), in.paths)
}

// Close implements sink. It completes and syncs the last table.
func (in *ingestion) Close() (err error) {
	if in.table != nil {
		err, in.table = in.table.Close(), nil
	}
	return err
}

package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// readBack makes what reads of dir show be what the disk has (PROTOCOL D4).
// After a failed sync a kernel may call pages clean that never reached the
// disk; a process that starts later sees them and no error. So every file and
// folder is synced first, and then leaves the page cache.
func readBack(fsys FS, dir string) error {
	names, err := fsys.List(dir)
	if err != nil {
		return fmt.Errorf("storage: read back: %w", err)
	}
	for _, name := range names {
		path := fsys.PathJoin(dir, name)
		info, err := fsys.Stat(path)
		if err != nil {
			return fmt.Errorf("storage: read back: %w", err)
		}
		if info.IsDir() {
			err = readBack(fsys, path)
		} else if strings.HasSuffix(name, treeSuffix) || strings.HasSuffix(name, ".sst") {
			err = syncFile(fsys, path)
		} else {
			err = readBackFile(fsys, path)
		}
		if err != nil {
			return err
		}
	}
	return SyncDir(fsys, dir)
}

// syncFile syncs a tree file or a table, which may be a fresh copy. It can stay in the page cache:
// only bytes whose sync has succeeded are ever referred to. Dropping them would take time
// in proportion to the store, and every read after the start would wait for the disk.
func syncFile(fsys FS, path string) error {
	f, err := fsys.Open(path)
	if err != nil {
		return fmt.Errorf("storage: read back: %w", err)
	}
	return errors.Join(f.Sync(), f.Close())
}

func readBackFile(fsys FS, path string) error {
	f, err := fsys.Open(path)
	if err != nil {
		return fmt.Errorf("storage: read back: %w", err)
	}
	if err = f.Sync(); err == nil {
		if c, ok := f.(*crashFile); ok {
			c.dropCache()
		} else if fd := f.Fd(); fd != vfs.InvalidFd {
			err = dropCache(fd)
		}
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("storage: read back %s: %w", path, err)
	}
	return nil
}

// dropNeedless removes two files that Pebble makes at every start. One is a log,
// though it is told to write none: for one that it finds it flushes an empty table
// before it opens, and if the disk fails at that it tries for ever. The other
// repeats its options, and can only be damaged: ours are fixed by rowsFormat.
// It also removes the tables of an ingestion that was interrupted.
func dropNeedless(fsys FS, dir string) error {
	names, err := fsys.List(dir)
	for _, name := range names {
		if err == nil && (strings.HasSuffix(name, ".log") || strings.HasPrefix(name, "OPTIONS-") || strings.HasPrefix(name, ingestPrefix)) {
			err = fsys.Remove(fsys.PathJoin(dir, name))
		}
	}
	if err != nil {
		return fmt.Errorf("storage: store: %w", err)
	}
	return nil
}

// checkManifest looks at the two records with which Pebble begins a manifest: the tables, and
// the newest sequence number in them. Both are on the disk before the manifest counts. Were
// the second damaged, Pebble would take it for the end, hide all newer rows, and show them
// again when it next compacts.
//
// A later record that is invalid may be a torn write, unless another follows it. Pebble would
// take that damage for the end too, and delete the newer tables.
func checkManifest(fsys FS, dir string) error {
	have, err := pebble.Peek(dir, fsys)
	if err != nil || !have.Exists {
		return nil // pebble.Open says more
	}
	file, err := fsys.Open(have.ManifestFilename)
	if err != nil {
		return nil
	}
	defer file.Close()
	if fd := file.Fd(); fd != vfs.InvalidFd {
		_ = dropCache(fd) // at worst the cached copy is checked
	}
	content, err := io.ReadAll(file)
	if err != nil {
		return fmt.Errorf("storage: store: %w", unreadable(err))
	}
	records := record.NewReader(bytes.NewReader(content), 0)
	for n, intact := 0, int64(0); ; n++ {
		one, err := records.Next()
		if err == nil {
			_, err = io.Copy(io.Discard, one)
		}
		switch {
		case err == nil:
			intact = records.Offset()
		case err == io.EOF, n >= 2 && !hasRecord(content[intact:]):
			return nil
		default: // the content is in memory, so only an invalid record fails
			return fmt.Errorf("storage: store: %w: %s: %w", ErrDamaged, have.ManifestFilename, err)
		}
	}
}

// hasRecord reports whether part of a manifest has, at any offset, an intact record of one chunk:
//
//	checksum of type and payload 4 | length of payload 2 | type 1 | payload
func hasRecord(b []byte) bool {
	const typeAt, wholeRecord = 6, 1
	for ; len(b) > typeAt; b = b[1:] {
		end := typeAt + 1 + int(binary.LittleEndian.Uint16(b[4:]))
		if b[typeAt] == wholeRecord && end <= len(b) && pebbleChecksum(crc32.Checksum(b[typeAt:end], castagnoli)) == binary.LittleEndian.Uint32(b) {
			return true
		}
	}
	return false
}

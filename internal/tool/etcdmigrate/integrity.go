package etcdmigrate

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"

	"go.etcd.io/bbolt"
)

// blockSize divides the size of every database, but not that of one followed by a checksum.
const blockSize = 512

// verifyChecksum checks the SHA-256 at the end of a snapshot, and returns the file's size.
// A member's database file has no checksum.
func verifyChecksum(f *os.File) (size int64, err error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	switch size = info.Size(); {
	case !info.Mode().IsRegular():
		return 0, errors.New("it is not a regular file")
	case size == 0:
		return 0, errors.New("it is empty")
	case size%blockSize == 0:
		return size, nil
	}
	sum, want := sha256.New(), make([]byte, sha256.Size)
	if _, err := io.CopyN(sum, f, max(size-sha256.Size, 0)); err != nil {
		return 0, err
	}
	if _, err := io.ReadFull(f, want); err != nil || !bytes.Equal(sum.Sum(nil), want) {
		return 0, errors.New("its checksum does not match")
	}
	return size, nil
}

// catchFaults returns an error where bbolt panics on a corrupt page, or reads outside its
// memory map.
func catchFaults(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("a database page is corrupt (%v)", r)
		}
	}()
	return read()
}

// verifyBuckets checks that the pages of the named buckets form trees. bbolt follows a cycle
// until memory runs out, and its own Check runs where catchFaults cannot protect it.
func verifyBuckets(f io.ReaderAt, tx *bbolt.Tx, names ...string) error {
	pageSize := uint64(tx.DB().Info().PageSize)
	if err := verifyTree(f, pageSize, uint64(tx.Cursor().Bucket().Root())); err != nil {
		return err
	}
	for _, name := range names {
		switch b := tx.Bucket([]byte(name)); {
		case b == nil:
		case b.Root() != 0:
			if err := verifyTree(f, pageSize, uint64(b.Root())); err != nil {
				return err
			}
		case b.Stats().InlineBucketInuse == 0: // the page of an inline bucket must be a leaf
			return fmt.Errorf("bucket %q is corrupt", name)
		}
	}
	return nil
}

// A bbolt page starts with id 8, flags 2, count 2, overflow 4. Each element of a branch page
// is position 4, key size 4, child 8.
const (
	pageHeaderSize    = 16
	branchElementSize = 16
	branchPage        = 1
	leafPage          = 2
)

func verifyTree(f io.ReaderAt, pageSize, root uint64) error {
	order, seen := binary.NativeEndian, map[uint64]bool{}
	header := make([]byte, pageHeaderSize)
	for queue := []uint64{root}; len(queue) > 0; queue = queue[1:] {
		id := queue[0]
		_, err := f.ReadAt(header, int64(id*pageSize))
		flags, count := order.Uint16(header[8:]), int(order.Uint16(header[10:]))
		var elements []byte
		if err == nil && flags == branchPage {
			elements = make([]byte, count*branchElementSize)
			_, err = f.ReadAt(elements, int64(id*pageSize)+pageHeaderSize)
		}
		if err != nil {
			return fmt.Errorf("page %d is unreadable: %w", id, err)
		}
		if seen[id] || order.Uint64(header) != id || flags != leafPage && len(elements) == 0 || count == 0 && id != root {
			return fmt.Errorf("page %d is corrupt", id)
		}
		seen[id] = true
		for ; len(elements) > 0; elements = elements[branchElementSize:] {
			queue = append(queue, order.Uint64(elements[8:]))
		}
	}
	return nil
}

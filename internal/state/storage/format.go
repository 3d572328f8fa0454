package storage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"

	"github.com/cockroachdb/pebble/v2/vfs/atomicfs"
)

// ErrFormat reports files in a format that this build does not use, usually because a
// newer release wrote them. They are not corrupt and must not be discarded.
var ErrFormat = errors.New("storage: unsupported format")

// CheckPebbleFormat returns ErrFormat if the store in dir has a newer Pebble format than
// this build uses. It writes nothing, and leaves every other problem to OpenPebble.
func CheckPebbleFormat(fsys FS, dir string) error {
	// pebble.Peek fails on a version that it does not know, so read the marker itself.
	marker, err := atomicfs.ReadMarker(fsys, dir, "format-version")
	if err != nil {
		return nil
	}
	if version, err := strconv.ParseUint(marker, 10, 64); err == nil && version > uint64(rowsFormat) {
		return fmt.Errorf("%w: %s has Pebble format %d, and this build uses %d", ErrFormat, dir, version, rowsFormat)
	}
	return nil
}

// newerManifest reports whether b is an intact WAL manifest of a later version. Every
// version ends its magic with its number and the file with a CRC-32C.
func newerManifest(b []byte) bool {
	version, end := len(manifestMagic)-1, len(b)-crc32.Size
	return end > version && bytes.HasPrefix(b, manifestMagic[:version]) && b[version] > manifestMagic[version] &&
		binary.BigEndian.Uint32(b[end:]) == crc32.Checksum(b[:end], castagnoli)
}

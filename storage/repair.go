package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Repair describes corruption that OpenLog has repaired. It shows that the disk is unreliable.
type Repair struct {
	File   string
	Offset int64  // bytes into File
	Part   string // "records", "parity", "unused" or "manifest"
}

const (
	partRecords  = "records"
	partParity   = "parity"
	partUnused   = "unused"
	partManifest = "manifest"
)

// Repairs returns what OpenLog has repaired. It leaves out readable blocks of a sync that nothing names
// as durable, because a power loss may have torn that one on a healthy disk.
func (l *Log) Repairs() []Repair { return slices.Clone(l.repairs) }

// Confirm syncs the log, and then writes a sync that names all records as durable. Damage to them
// can then no longer pass for a torn write. Call it when the log goes idle. It does nothing if
// no record was appended since the last call. Errors are sticky, as those of Sync.
func (l *Log) Confirm() error {
	l.disk.Lock()
	defer l.disk.Unlock()
	l.mu.Lock()
	needed := l.unconfirmed
	l.mu.Unlock()
	if !needed {
		return nil
	}
	return l.syncThenMark(kindBoot)
}

// patch holds the correct contents of damaged blocks.
type patch struct {
	Repair
	first  uint64 // position with which their stripe begins; 0 if they were unreadable
	blocks []byte
}

// mend repairs the stripes below position limit in buf, which holds segment s (L6). It stops at
// the first that is beyond repair or has no seal, and leaves it to walk to judge the result.
// It also returns the position and the offset at which it stopped.
func (l *Log) mend(buf []byte, s segment, limit uint64) (patches []patch, next uint64, start int) {
	for s.first < limit { // s.first follows the stripes
		rest := buf[start:]
		note := func(part string, at, size int) {
			patches = append(patches, patch{Repair{l.path(segmentName, s.number), int64(start + at), part}, s.first, slices.Clone(rest[at : at+size])})
		}
		seal, length := l.findSeal(rest, s)
		if length == 0 {
			for _, at := range l.restoreStripe(rest, s) {
				note(partRecords, at, BlockSize)
			}
			seal, length = l.findSeal(rest, s)
		}
		sums, columns := paritySizes(length)
		at, size := align(length), align(headerSize+parityHeadBytes+sums+columns)
		if length == 0 || at+size > len(rest) {
			break
		}
		if _, _, intact := l.code.readParity(rest, at, s); !intact {
			copy(rest[at:], l.code.appendParity(nil, stripe{s.first, seal}, rest[:length]))
			note(partParity, at, size)
		}
		start, s.first = start+at+size, seal.position+2
	}
	return patches, s.first, start
}

// findSeal returns the seal of the stripe with which buf begins, and the bytes of its data.
// These are 0 unless all its records are intact.
func (l *Log) findSeal(buf []byte, s segment) (seal header, length int) {
	_, at, found := walk(buf, l.salt, s, math.MaxUint64, func(h header, body []byte) error {
		if !isSeal(h, body) {
			return nil
		}
		seal = h
		return io.EOF
	})
	if found == nil {
		return header{}, 0
	}
	return seal, at + headerSize + sealBytes
}

// restoreStripe searches for the parity record of the stripe with which buf begins, applies it,
// and returns the offsets of the blocks that it has changed.
func (l *Log) restoreStripe(buf []byte, s segment) []int {
	for at := BlockSize; at < len(buf); at += BlockSize {
		if data, masked, ok := l.code.readParity(buf, at, s); ok {
			return l.code.restore(data, masked)
		}
	}
	return nil
}

// applyPatches writes back the repairs up to the position that is named durable; a start copies
// the rest anyway. Only damaged blocks are written, so after a crash the next start can repeat it.
func (l *Log) applyPatches(patches []patch, named uint64) error {
	for _, p := range patches {
		if p.first > named {
			continue
		}
		f, err := l.o.FS.OpenReadWrite(p.File, vfs.WriteCategoryUnspecified)
		if err == nil {
			_, err = f.WriteAt(p.blocks, p.Offset)
			err = errors.Join(err, f.Sync(), f.Close())
		}
		if err != nil {
			return fmt.Errorf("storage: repairing the WAL: %w", err)
		}
		l.repairs = append(l.repairs, p.Repair)
	}
	return nil
}

// manifests returns the names of the manifest's copies.
func (l *Log) manifests() []string {
	if l.o.Repairable {
		return []string{manifestName, manifestCopy}
	}
	return []string{manifestName}
}

// loadManifest reads the manifest, or its copy if it is corrupt or unreadable. The start then replaces both.
// They differ only after a crash within begin, and then each describes a complete log.
func (l *Log) loadManifest() (manifest, error) {
	m, err := l.readManifest(manifestName)
	if _, missing := l.o.FS.Stat(l.o.FS.PathJoin(l.o.Dir, manifestCopy)); !l.o.Repairable || errors.Is(missing, fs.ErrNotExist) {
		return m, err
	}
	second, secondErr := l.readManifest(manifestCopy)
	damaged := manifestCopy
	switch {
	case errors.Is(err, ErrCorrupt) && secondErr == nil, errors.Is(err, syscall.EIO) && secondErr == nil:
		m, damaged = second, manifestName
	case errors.Is(err, ErrCorrupt) && !errors.Is(secondErr, ErrCorrupt):
		return m, secondErr // the copy may be readable at the next attempt
	case err != nil || secondErr == nil:
		return m, err
	}
	l.repairs = append(l.repairs, Repair{File: l.o.FS.PathJoin(l.o.Dir, damaged), Part: partManifest})
	return m, nil
}

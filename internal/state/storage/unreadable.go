package storage

import (
	"cmp"
	"errors"
	"math"
	"slices"
	"syscall"
)

// maxUnreadable bounds the failed reads of one segment, each of which may take a disk many seconds.
const maxUnreadable = 16

// tailGuardBytes is the size of the smallest stripe. A sync has at least its first header within them.
const tailGuardBytes = pageBytes + BlockSize

// readMended reads a segment and repairs it in memory below position limit. The log is known to be
// durable up to position named. An unreadable block counts as damaged. Unless it is restored, unused
// or beyond limit, the I/O error is returned: the block might hold the last sync, and a later attempt might read it.
func (l *Log) readMended(s segment, limit, named uint64) ([]byte, []patch, error) {
	buf, unreadable, readErr := l.readAround(s)
	if buf == nil {
		return nil, nil, readErr
	}
	patches, next, end := l.mend(buf, s, limit)
	inside, _ := slices.BinarySearch(unreadable, end)
	unusedTail := false
	// Only the last segment has no limit, and only its first seal shows what parity it has.
	if beyond := unreadable[inside:]; len(beyond) > 0 && limit == math.MaxUint64 && end > 0 && max(named, witness(buf, end, l.salt)) < next {
		seal, _ := l.findSeal(buf, s)
		// A completed sync would have been restored if it had lost only one page.
		onePage := seal.length == sealBytes && beyond[len(beyond)-1]-beyond[0] < pageBytes
		unusedTail = onePage || beyond[0] >= end+tailGuardBytes && !l.hasHeaderFrom(buf[end:], next)
		unusedTail = unusedTail && !l.mayHideSync(buf, end, next, beyond)
	}
	for _, at := range unreadable {
		file, block := l.path(segmentName, s.number), buf[at:min(at+BlockSize, len(buf))]
		if at < end {
			patches = rewrite(patches, Repair{file, int64(at), partRecords}, block)
		} else if unusedTail {
			patches = rewrite(patches, Repair{file, int64(at), partUnused}, block)
		} else if next < limit {
			return nil, nil, readErr
		}
	}
	return buf, patches, nil
}

// hasHeaderFrom reports whether buf has, at any offset, the header of a position or a later one.
func (l *Log) hasHeaderFrom(buf []byte, position uint64) bool {
	for at := range buf {
		if h, ok := readHeader(buf[at:], l.salt); ok && h.position >= position {
			return true
		}
	}
	return false
}

// rewrite ensures that a block is written back, which makes a disk replace its sector.
// It has no patch yet if it held only zeros.
func rewrite(patches []patch, r Repair, block []byte) []patch {
	for i, p := range patches {
		if p.Offset <= r.Offset && r.Offset < p.Offset+int64(len(p.blocks)) {
			patches[i].first = 0
			return patches
		}
	}
	return append(patches, patch{r, 0, slices.Clone(block)})
}

// readAround is readFile, but falls back on readBlocks after an I/O error. It returns that error
// in any case, and buf is nil if there is nothing to repair.
func (l *Log) readAround(s segment) (buf []byte, unreadable []int, err error) {
	if buf, err = l.readFile(s); errors.Is(err, syscall.EIO) {
		buf, unreadable = l.readBlocks(s)
	}
	return buf, unreadable, err
}

// readBlocks is like readFile, but reads block by block. It returns zeros for the unreadable
// ones, and their offsets. After too many of those, or any other error, it returns nil.
func (l *Log) readBlocks(s segment) (buf []byte, unreadable []int) {
	f, err := l.o.FS.Open(l.path(segmentName, s.number))
	if err != nil {
		return nil, nil
	}
	defer func() { _ = f.Close() }() // nothing was written
	info, err := f.Stat()
	if err != nil {
		return nil, nil
	}
	buf = make([]byte, min(info.Size(), cmp.Or(s.used, info.Size())))
	for at := 0; at < len(buf); at += BlockSize {
		block := buf[at:min(at+BlockSize, len(buf))]
		if _, err := f.ReadAt(block, int64(at)); err == nil {
			continue
		} else if !errors.Is(err, syscall.EIO) || len(unreadable) == maxUnreadable {
			return nil, nil
		}
		clear(block)
		unreadable = append(unreadable, at)
	}
	return buf, unreadable
}

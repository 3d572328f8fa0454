package storage

import (
	"bytes"
	"slices"
)

// An unreadable page behind the last intact stripe is usually unused, or part of a write that a
// power loss has cut short. But it may also hold the parity of a completed sync that has a corrupt
// block elsewhere, and overwriting it would then lose a vote that a later read could restore.
//
// A write that was cut short has no hole, so a start looks for a part of the sync behind the damage.
// For example, if block 0 of a small stripe reads as zeros and block 4 not at all, block 1 still
// has its columns. A torn write whose blocks reached the disk out of order looks the same, and stops the start too.

// mayHideSync reports whether unreadable blocks, whose offsets are start or more, may be needed to
// restore a completed sync. That sync would begin at offset start with position next.
func (l *Log) mayHideSync(buf []byte, start int, next uint64, unreadable []int) bool {
	for at := start; at < len(buf); at++ {
		h, ok := readHeader(buf[at:], l.salt)
		if !ok || h.kind == kindRecord || h.position < next {
			continue
		}
		end := at + headerSize + h.length
		isFooter, isParity := end-at == footerBytes && end%BlockSize == 0, h.length > pageBytes
		if isFooter {
			return unreadable[0] < end
		}
		if isParity && slices.Contains(unreadable, end-BlockSize) {
			return true
		}
	}
	// The footer of one block of data lies in block 4 or 5.
	hidden := slices.Contains(unreadable, start+pageBytes) || slices.Contains(unreadable, start+pageBytes+BlockSize)
	return hidden && l.hasColumnsAfterZeros(buf, start)
}

// hasColumnsAfterZeros recognizes a stripe at offset start whose data had at most one block and is
// zeroed. The old stripes of a recycled file never match, because a seal precedes their columns.
func (l *Log) hasColumnsAfterZeros(buf []byte, start int) bool {
	tail := buf[start:]
	if len(tail) < 2*BlockSize || !bytes.HasPrefix(tail, make([]byte, headerSize)) || l.hasHeaderFrom(tail[:BlockSize], 0) {
		return false
	}
	// Unused columns hold a copy of the previous stripe's data, or else zeros.
	columns := make([]byte, 2*pageBytes)
	if _, previous, ok := l.code.readFooter(buf[:start]); ok {
		copy(columns[:pageBytes], buf[start-previous.total:][:previous.data])
	}
	l.code.toggleMask(columns)
	return bytes.Contains(columns, tail[BlockSize+headerSize:2*BlockSize]) // the parity record's header may reach into that block
}

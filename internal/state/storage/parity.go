package storage

import (
	"crypto/sha3"
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// A disk loses whole pages, and a page is larger than most syncs, so parity that lies beside its
// data is lost with it. A repairable log therefore writes each sync as a stripe, in which every
// byte is at least one page away from whatever restores it. A stripe is one write of whole blocks:
//
//	records | seal | parity record
//
// The records and the seal are the stripe's data. The seal proves that the next position is a
// parity record, so that a damaged one can be computed again and is never confused with a lost
// record of the caller's. The body of the parity record is:
//
//	columns | CRC-32C 4 of each block of data | padding | footer
//
// The columns are one page wide, or more in a large stripe. Each of their bytes is the XOR of the
// data bytes that lie a multiple of that width before it. The footer ends the last block, where a
// search finds it. It is framed as a record with the stripe's first position, and holds the length
// of the data. Damage to one page thus leaves either all the data, or all that is needed to restore it.
//
// For example, a stripe with 1,000 bytes of data has five blocks. Block 0 has the data, and block 4
// has their copy and the footer. The columns in between cover nothing, so they hold a copy of the
// previous stripe's data if it fits. That restores a write which the disk has lost altogether.
//
// Seals and parity records have the kind of a boot or closed record, whose body earlier releases
// ignore. Those may copy them into the segment of a later boot, where they describe nothing, so the
// seal's body is its own boot number, followed by the version of the stripe.
const (
	// pageBytes is the widest damage that every stripe survives. It may begin at any block.
	pageBytes = 4 * BlockSize

	stripeVersion   = 2
	sealBytes       = 8 + 1
	footerBytes     = headerSize + 8
	blocksPerColumn = 32
	maxColumns      = 256
)

// stripe describes one sync. It is zero if the sync has no parity.
type stripe struct {
	first uint64 // position of its first record
	seal  header
}

func isSeal(h header, body []byte) bool {
	known := len(body) == sealBytes && body[sealBytes-1] == stripeVersion || len(body) == sealBytesV1
	return h.kind != kindRecord && known && binary.BigEndian.Uint64(body) == h.boot
}

// stripeLayout has the sizes of a stripe's parts, in bytes.
type stripeLayout struct {
	data, columns, sums, total int

	shift  int // the column of the first byte of data
	unused int // columns at the beginning that cover no data
}

func layoutOf(dataBytes int) stripeLayout {
	blocks, body := align(dataBytes)/BlockSize, dataBytes+headerSize
	columns, sums := max(pageBytes, min(1+blocks/blocksPerColumn, maxColumns)*BlockSize), blocks*crc32.Size
	return stripeLayout{data: dataBytes, columns: columns, sums: sums, total: align(body + columns + sums + footerBytes),
		shift: (columns - body%columns) % columns, unused: max(columns-body, 0)}
}

// parityCode computes and applies the parity records of one log.
type parityCode struct {
	salt uint64
	// mask is XORed onto checksums and columns. CRCs are linear, so without it a client could
	// choose a value whose XOR with a real header is another valid header.
	mask []byte
	body []byte // scratch of appendParity
}

func newParityCode(salt uint64) *parityCode {
	return &parityCode{salt: salt, mask: sha3.SumSHAKE128(binary.BigEndian.AppendUint64(nil, salt), BlockSize)}
}

// fold XORs data onto columns, starting again at their beginning whenever they end.
func fold(columns, data []byte) {
	for part := range slices.Chunk(data, len(columns)) {
		subtle.XORBytes(columns, columns, part)
	}
}

func (c *parityCode) toggleMask(b []byte) {
	for part := range slices.Chunk(b, BlockSize) {
		subtle.XORBytes(part, part, c.mask)
	}
}

func appendSums(b, data []byte) []byte {
	for block := range slices.Chunk(data, BlockSize) {
		b = binary.BigEndian.AppendUint32(b, crc32.Checksum(block, castagnoli))
	}
	return b
}

// appendParity appends the parity record to a stripe's data. previous is the data of the
// stripe before it in the same segment.
func (c *parityCode) appendParity(data []byte, s stripe, previous []byte) []byte {
	at := layoutOf(len(data))
	b := append(c.body[:0], make([]byte, at.columns)...)
	if len(previous) <= at.unused {
		copy(b, previous)
	}
	fold(b, data[copy(b[at.shift:], data):])
	b = appendSums(b, data)
	c.toggleMask(b)
	b = append(b, make([]byte, at.total-at.data-headerSize-len(b)-footerBytes)...)
	h := s.seal
	h.position = s.first
	c.body = appendRecord(b, c.salt, h, binary.BigEndian.AppendUint64(nil, uint64(at.data)))
	h.position = s.seal.position + 1
	return appendRecord(data, c.salt, h, c.body)
}

// readFooter reads the footer with which the blocks of buf end, if they can hold its whole stripe.
func (c *parityCode) readFooter(buf []byte) (h header, at stripeLayout, ok bool) {
	footer := buf[len(buf)-footerBytes:]
	if h, ok = readHeader(footer, c.salt); !ok || h.kind == kindRecord || h.length != footerBytes-headerSize {
		return h, at, false
	}
	body, ok := readBody(footer, h)
	if !ok || binary.BigEndian.Uint64(body) > uint64(len(buf)) {
		return h, at, false
	}
	at = layoutOf(int(binary.BigEndian.Uint64(body)))
	return h, at, at.total <= len(buf)
}

// unmask returns a copy of the columns and checksums of the stripe with which buf ends.
func (c *parityCode) unmask(buf []byte, at stripeLayout) (columns, sums []byte) {
	plain := slices.Clone(buf[len(buf)-at.total+at.data+headerSize:][:at.columns+at.sums])
	c.toggleMask(plain)
	return plain[:at.columns], plain[at.columns:]
}

// restore rebuilds the damaged data of a stripe in place, and returns the offsets of those blocks.
func (c *parityCode) restore(blocks []byte, at stripeLayout) []int {
	columns, sums := c.unmask(blocks, at)
	return restoreBlocks(blocks[:at.data], slices.Concat(columns[at.shift:], columns[:at.shift]), sums)
}

// restoreBlocks changes a block of data only if the result has the recorded checksum, which needs
// the rest of its column intact. It overwrites columns, and returns the offsets of changed blocks.
func restoreBlocks(data, columns, sums []byte) (offsets []int) {
	fold(columns, data)
	scratch := make([]byte, BlockSize)
	for at := 0; at < len(data); at += BlockSize {
		block, sum := data[at:min(at+BlockSize, len(data))], binary.BigEndian.Uint32(sums[at/BlockSize*crc32.Size:])
		if crc32.Checksum(block, castagnoli) == sum {
			continue
		}
		rebuilt := scratch[:subtle.XORBytes(scratch, block, columns[at%len(columns):])]
		if crc32.Checksum(rebuilt, castagnoli) == sum {
			copy(block, rebuilt)
			offsets = append(offsets, at)
		}
	}
	return offsets
}

// endStripe ends the sync of the records from position first on, and reserves the positions of
// its seal and parity record. k is kindClosed after a closed record, and else kindBoot. l.mu is held.
func (l *Log) endStripe(first uint64, k kind) stripe {
	if !l.o.Repairable {
		return stripe{}
	}
	h := header{kind: k, position: l.next, boot: l.boot, durable: l.Durable()}
	l.next += 2
	return stripe{first, h}
}

// size returns the bytes that the stripe takes with so many bytes of framed records.
func (s stripe) size(recordBytes int) int {
	if s == (stripe{}) {
		return align(recordBytes)
	}
	return layoutOf(recordBytes + headerSize + sealBytes).total
}

// blocks extends framed records to the whole blocks that are written next. l.disk is held.
func (l *Log) blocks(records []byte, s stripe) []byte {
	if s == (stripe{}) {
		return pad(records)
	}
	data := appendRecord(records, l.salt, s.seal, append(binary.BigEndian.AppendUint64(make([]byte, 0, sealBytes), l.boot), stripeVersion))
	blocks := l.code.appendParity(data, s, l.previous)
	l.previous = l.previous[:0]
	if len(data) < pageBytes {
		l.previous = append(l.previous, data...)
	}
	return blocks
}

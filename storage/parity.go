package storage

import (
	"crypto/sha3"
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// A repairable log writes each sync as a stripe, in one write:
//
//	records | seal | padding to a block | parity record | padding to a block
//
// The records and the seal are the stripe's data. The parity record restores a damaged block
// of the data. The seal proves that the next position is a parity record, so that a damaged one
// can be computed again and is never confused with a lost record of the caller's.
//
// Both have the kind of a boot or closed record, whose body earlier releases ignore. Those may
// copy them into the segment of a later boot, where they describe nothing, so both bodies begin
// with their own boot number. That is all of the seal's body. The parity record's is:
//
//	boot 8 | first position 8 | bytes of data 8 | CRC-32C 4 of each block | columns
//
// Of n columns, the i-th is the XOR of the blocks i, i+n, i+2n and so on.
const (
	sealBytes       = 8
	parityHeadBytes = 3 * 8
	blocksPerColumn = 32
	maxColumns      = 256
)

// stripe describes one sync.
type stripe struct {
	first uint64 // position of its first record
	seal  header
}

func isSeal(h header, body []byte) bool {
	return h.kind != kindRecord && len(body) == sealBytes && binary.BigEndian.Uint64(body) == h.boot
}

// paritySizes returns the bytes of checksums and of columns for so many bytes of data.
func paritySizes(dataBytes int) (sums, columns int) {
	blocks := align(dataBytes) / BlockSize
	return blocks * crc32.Size, min(dataBytes, min(1+blocks/blocksPerColumn, maxColumns)*BlockSize)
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

// appendParity appends the padded parity record of a stripe's data to whole blocks.
func (c *parityCode) appendParity(blocks []byte, s stripe, data []byte) []byte {
	b := binary.BigEndian.AppendUint64(c.body[:0], s.seal.boot)
	b = binary.BigEndian.AppendUint64(b, s.first)
	b = binary.BigEndian.AppendUint64(b, uint64(len(data)))
	for block := range slices.Chunk(data, BlockSize) {
		b = binary.BigEndian.AppendUint32(b, crc32.Checksum(block, castagnoli))
	}
	_, width := paritySizes(len(data))
	b = append(b, data[:width]...)
	fold(b[len(b)-width:], data[width:])
	c.toggleMask(b[parityHeadBytes:])
	c.body = b
	h := s.seal
	h.position++
	return pad(appendRecord(blocks, c.salt, h, b))
}

// readParity reads a parity record at a block of buf. It accepts only that of the stripe
// with which buf begins, whose boot and first position are those of s.
func (c *parityCode) readParity(buf []byte, offset int, s segment) (data, masked []byte, ok bool) {
	h, ok := readHeader(buf[offset:], c.salt)
	if !ok || h.kind == kindRecord || h.length < parityHeadBytes {
		return nil, nil, false
	}
	body, ok := readBody(buf[offset:], h)
	if !ok {
		return nil, nil, false
	}
	boot, first, length := binary.BigEndian.Uint64(body), binary.BigEndian.Uint64(body[8:]), binary.BigEndian.Uint64(body[16:])
	if boot != s.boot || first != s.first || length > uint64(offset) || align(int(length)) != offset {
		return nil, nil, false
	}
	sums, columns := paritySizes(int(length))
	return buf[:length], body[parityHeadBytes:], len(body) == parityHeadBytes+sums+columns
}

// restore rebuilds damaged blocks of data in place and returns their offsets. It changes a
// block only if the result has the recorded checksum, which needs the rest of its column intact.
func (c *parityCode) restore(data, masked []byte) (offsets []int) {
	plain := slices.Clone(masked)
	c.toggleMask(plain)
	split, _ := paritySizes(len(data))
	sums, difference := plain[:split], plain[split:]
	fold(difference, data)
	scratch := make([]byte, BlockSize)
	for at := 0; at < len(data); at += BlockSize {
		block, sum := data[at:min(at+BlockSize, len(data))], binary.BigEndian.Uint32(sums[at/BlockSize*crc32.Size:])
		if crc32.Checksum(block, castagnoli) == sum {
			continue
		}
		rebuilt := scratch[:subtle.XORBytes(scratch, block, difference[at%len(difference):])]
		if crc32.Checksum(rebuilt, castagnoli) == sum {
			copy(block, rebuilt)
			offsets = append(offsets, at)
		}
	}
	return offsets
}

// seal ends the records of one sync, which begin at position first, and reserves the position
// of their parity record. k is kindClosed after a closed record, and else kindBoot. l.mu is held.
func (l *Log) seal(records []byte, first uint64, k kind) ([]byte, stripe) {
	if !l.o.Repairable || len(records) == 0 {
		return records, stripe{}
	}
	h := header{kind: k, position: l.next, boot: l.boot, durable: l.Durable()}
	l.next += 2
	return appendRecord(records, l.salt, h, binary.BigEndian.AppendUint64(nil, l.boot)), stripe{first, h}
}

// blocks turns the results of seal into what is written. l.disk is held.
func (l *Log) blocks(data []byte, s stripe) []byte {
	if s == (stripe{}) {
		return pad(data)
	}
	return l.code.appendParity(pad(data), s, data)
}

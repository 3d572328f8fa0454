package storage

import (
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// Release e8da1be wrote stripes of version 1, which survive one damaged block. They remain in a
// log until its next truncation, so this build still repairs them:
//
//	records | seal | padding to a block | parity record | padding to a block
//
// The seal's body is only the boot number. The parity record's is:
//
//	boot 8 | first position 8 | bytes of data 8 | CRC-32C 4 of each block | columns
//
// Of n columns, the i-th is the XOR of the blocks i, i+n, i+2n and so on.
const (
	sealBytesV1       = 8
	parityHeadBytesV1 = 3 * 8
)

// paritySizesV1 returns the bytes of checksums and of columns for so many bytes of data.
func paritySizesV1(dataBytes int) (sums, columns int) {
	blocks := align(dataBytes) / BlockSize
	return blocks * crc32.Size, min(dataBytes, min(1+blocks/blocksPerColumn, maxColumns)*BlockSize)
}

// appendParityV1 appends the padding and the parity record to a stripe's data.
func (c *parityCode) appendParityV1(data []byte, s stripe) []byte {
	b := binary.BigEndian.AppendUint64(c.body[:0], s.seal.boot)
	b = binary.BigEndian.AppendUint64(b, s.first)
	b = binary.BigEndian.AppendUint64(b, uint64(len(data)))
	_, width := paritySizesV1(len(data))
	b = append(appendSums(b, data), data[:width]...)
	fold(b[len(b)-width:], data[width:])
	c.toggleMask(b[parityHeadBytesV1:])
	c.body = b
	h := s.seal
	h.position++
	return pad(appendRecord(pad(data), c.salt, h, b))
}

// readParityV1 reads a parity record at a block of buf. It accepts only that of the stripe
// with which buf begins, whose boot and first position are those of s.
func (c *parityCode) readParityV1(buf []byte, offset int, s segment) (data, masked []byte, ok bool) {
	h, ok := readHeader(buf[offset:], c.salt)
	if !ok || h.kind == kindRecord || h.length < parityHeadBytesV1 {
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
	sums, columns := paritySizesV1(int(length))
	return buf[:length], body[parityHeadBytesV1:], len(body) == parityHeadBytesV1+sums+columns
}

// restoreV1 applies the results of readParityV1, and returns the offsets of the changed blocks.
func (c *parityCode) restoreV1(data, masked []byte) []int {
	plain := slices.Clone(masked)
	c.toggleMask(plain)
	sums, _ := paritySizesV1(len(data))
	return restoreBlocks(data, plain[sums:], plain[:sums])
}

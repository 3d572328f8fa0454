package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"math/bits"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
)

// damagedTable reads the intact blocks of an sstable in rowsFormat. The data blocks come first in
// the file, and each ends with one byte for its compression and a checksum. So they can be found
// even if the index or the footer is lost.
type damagedTable struct {
	content   []byte
	options   *pebble.Options
	layout    *sstable.Layout   // nil if the index is unreadable
	deletions []pebble.KeyRange // of older tables' keys
}

// point is the newest version of a key in one table.
type point struct {
	key, value []byte
	deleted    bool
}

const (
	// Without an index, the search for the block after a damaged one tries so many offsets, and
	// blocks up to such a length. Its cost is their product.
	resyncOffsets    = 32 << 10
	resyncBlockBytes = 8 << 10

	maxBlockBytes = 256 << 20 // after decompression

	// What a data block has besides the header and the columns of its keys.
	dataHeaderBytes = 4
	dataColumns     = 5
)

func openDamagedTable(content []byte, options *pebble.Options) *damagedTable {
	t := &damagedTable{content: content, options: options}
	reader, err := sstable.NewMemReader(content, options.MakeReaderOptions())
	if err != nil {
		return t
	}
	defer func() { _ = reader.Close() }() // it is in memory
	t.layout, _ = reader.Layout()
	spans, err := reader.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil || spans == nil {
		return t
	}
	defer spans.Close()
	for span, _ := spans.First(); span != nil; span, _ = spans.Next() {
		t.deletions = append(t.deletions, pebble.KeyRange{Start: bytes.Clone(span.Start), End: bytes.Clone(span.End)})
	}
	return t
}

// blocks yields the points of each data block in order, and nil where blocks may be lost.
func (t *damagedTable) blocks(yield func([]point) bool) {
	if t.layout == nil {
		t.searchBlocks(yield)
		return
	}
	for _, h := range t.layout.Data {
		var points []point
		if end := h.Offset + h.Length + block.TrailerLen; end <= uint64(len(t.content)) {
			points = t.decode(t.content[h.Offset:end])
		}
		if !yield(points) {
			return
		}
	}
}

// searchBlocks is blocks for a table without an index.
func (t *damagedTable) searchBlocks(yield func([]point) bool) {
	for rest := t.content; ; {
		length := blockLength(rest)
		if length == 0 && !yield(nil) {
			return
		}
		for skipped := 0; length == 0; skipped++ {
			if skipped == resyncOffsets || len(rest) == 0 {
				return
			}
			rest = rest[1:]
			length = blockLength(rest[:min(len(rest), resyncBlockBytes)])
		}
		points := t.decode(rest[:length])
		if points == nil || !yield(points) { // an intact block of another kind follows the last data block
			return
		}
		rest = rest[length:]
	}
}

// pebbleChecksum turns a CRC-32C into the form that Pebble stores.
func pebbleChecksum(crc uint32) uint32 { return bits.RotateLeft32(crc, 17) + 0xa282ead8 }

// blockLength returns the length of the intact block at the start of b, with its trailer, or 0.
func blockLength(b []byte) int {
	crc := ^uint32(0)
	for i := 0; i+block.TrailerLen <= len(b); i++ {
		crc = castagnoli[byte(crc)^b[i]] ^ crc>>8
		if b[i] <= byte(block.SnappyCompressionIndicator) && pebbleChecksum(^crc) == binary.LittleEndian.Uint32(b[i+1:]) {
			return i + block.TrailerLen
		}
	}
	return 0
}

// decode returns the points of a block with its trailer, or nil unless it is an intact data block.
func (t *damagedTable) decode(stored []byte) []point {
	data, schema := decompress(stored), t.options.KeySchemas[t.options.KeySchema]
	columns, headerAt := len(schema.ColumnTypes)+dataColumns, dataHeaderBytes+schema.HeaderSize
	if len(data) < int(colblk.HeaderSize(columns, headerAt)) {
		return nil
	}
	if h := colblk.DecodeHeader(data[headerAt:]); h.Version != colblk.Version1 || int(h.Columns) != columns {
		return nil
	}
	var decoder colblk.DataBlockDecoder
	var it colblk.DataBlockIter
	decoder.Init(schema, data)
	it.InitOnce(schema, t.options.Comparer, nil) // only obsolete points have their values in other blocks
	if it.Init(&decoder, block.IterTransforms{HideObsoletePoints: true}) != nil {
		return nil
	}
	points := []point{}
	for kv := it.First(); kv != nil; kv = it.Next() {
		set := kv.Kind() == pebble.InternalKeyKindSet || kv.Kind() == pebble.InternalKeyKindSetWithDelete
		points = append(points, point{bytes.Clone(kv.K.UserKey), kv.InPlaceValue(), !set})
	}
	return points
}

// decompress returns the content of a block with its trailer in aligned memory, or nil.
func decompress(stored []byte) []byte {
	end := len(stored) - block.TrailerLen
	if pebbleChecksum(crc32.Checksum(stored[:end+1], castagnoli)) != binary.LittleEndian.Uint32(stored[end+1:]) {
		return nil
	}
	compression := block.CompressionIndicator(stored[end])
	if compression == block.NoCompressionIndicator {
		return bytes.Clone(stored[:end])
	}
	size, err := block.DecompressedLen(compression, stored[:end])
	if err != nil || size > maxBlockBytes {
		return nil
	}
	data := make([]byte, size)
	if block.DecompressInto(compression, stored[:end], data) != nil {
		return nil
	}
	return data
}

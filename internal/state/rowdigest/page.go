package rowdigest

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// Page says where a result has long values. Each follows its key, and both follow their lengths of four bytes.
type Page struct {
	Outlined bool     // the result is an outline, and there are no Heads
	Offsets  []uint32 // ascending: where the length of each such key begins in the result
	Heads    []Head   // one for each offset
}

const entryBytes = 4 + HeadBytes

// Encode returns what the receiver of a result needs beside it. The page must not be Outlined.
func (p *Page) Encode() []byte {
	w := wire.Writer{B: make([]byte, 0, len(p.Offsets)*entryBytes)}
	for i, offset := range p.Offsets {
		w.U32(offset)
		w.Raw(p.Heads[i][:])
	}
	return w.B
}

// SumOutline returns the digest of a result that is an outline. It binds the offsets, because the
// bytes alone do not say which of them stand for values.
func (p *Page) SumOutline(outline []byte) wire.Digest {
	b := append(make([]byte, 0, len(outline)+4*len(p.Offsets)+4), outline...)
	for _, offset := range p.Offsets {
		b = binary.BigEndian.AppendUint32(b, offset)
	}
	return Sum(binary.BigEndian.AppendUint32(b, uint32(len(p.Offsets))))
}

// minValueBytes is the least length of a long value. It keeps an outline shorter than its result.
const minValueBytes = 64

// SumResult returns the digest of a result's outline, given its encoded Page. It hashes each value
// once, and reports false if the two do not fit together.
func SumResult(result, encoded []byte) (digest wire.Digest, ok bool) {
	if len(encoded) == 0 || len(encoded)%entryBytes != 0 {
		return digest, false
	}
	var page Page
	var outline []byte
	done := 0 // bytes of the result
	for entry := range slices.Chunk(encoded, entryBytes) {
		offset := int64(binary.BigEndian.Uint32(entry))
		if offset < int64(done) || offset > int64(len(result)) {
			return digest, false
		}
		r := wire.NewReader(result[offset:])
		key, value := r.Bytes(len(result)), r.Bytes(len(result))
		if len(value) < minValueBytes { // also if the result ends within the pair
			return digest, false
		}
		end, row := len(result)-r.Left(), Of(Head(entry[4:]), key, value)
		page.Offsets = append(page.Offsets, uint32(len(outline)+int(offset)-done))
		outline = append(append(outline, result[done:end-len(value)]...), row[:]...)
		done = end
	}
	return page.SumOutline(append(outline, result[done:]...)), true
}

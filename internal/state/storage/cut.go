package storage

import (
	"iter"
	"slices"
)

// maxPieceBytes bounds the framed records that Cut writes at once, unless a single one is larger.
// All of them together may have tens of megabytes, which a node has no memory to copy.
const maxPieceBytes = 1 << 20

// piece is the part of a Cut that becomes one stripe.
type piece struct {
	records [][]byte
	first   uint64 // position
	stripe  stripe
	size    int // bytes on disk
}

// planPieces divides records and reserves their positions. It also returns their bytes on disk. l.mu is held.
func (l *Log) planPieces(records [][]byte) (pieces []piece, size int) {
	for len(records) > 0 {
		count, framed := 1, framedBytes(records[0])
		for ; count < len(records) && framed+framedBytes(records[count]) <= maxPieceBytes; count++ {
			framed += framedBytes(records[count])
		}
		p := piece{records: records[:count], first: l.next}
		l.next += uint64(count)
		p.stripe = l.endStripe(p.first, kindBoot)
		p.size = p.stripe.size(framed)
		pieces, size, records = append(pieces, p), size+p.size, records[count:]
	}
	return pieces, size
}

// framePieces yields the framed records of each piece, all in the same buffer.
func (l *Log) framePieces(pieces []piece, buf []byte) iter.Seq2[[]byte, stripe] {
	if len(pieces) == 0 {
		return oneStripe(nil, stripe{})
	}
	buf = slices.Grow(buf[:0], slices.MaxFunc(pieces, func(a, b piece) int { return a.size - b.size }).size)
	return func(yield func([]byte, stripe) bool) {
		for _, p := range pieces {
			framed := buf
			for i, record := range p.records {
				framed = appendRecord(framed, l.salt, header{kind: kindRecord, position: p.first + uint64(i), boot: l.boot, durable: l.Durable()}, record)
			}
			if !yield(framed, p.stripe) {
				return
			}
		}
	}
}

func oneStripe(records []byte, s stripe) iter.Seq2[[]byte, stripe] {
	return func(yield func([]byte, stripe) bool) { yield(records, s) }
}

package message

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// ReadPoint makes a Read an indexed one, and says which state it should see.
//
// It travels as the last operation. A replica answers that operation with an item that names the slot which
// it has read. An answer that calls it malformed counts as one about the present state for the other
// operations. Either answer is a valid vote.
type ReadPoint struct {
	Slot Seq  // read the state after this slot if possible; 0: the present state
	Long bool // run the only operation in a worker; otherwise refuse the operations that take long

	// RowDigests, only with Long, asks for the digest of the result's outline if it has long values. A replica
	// that has not offered that (ReadAnswer.OfferRowDigests) takes the whole point for a malformed operation.
	RowDigests bool
}

const readPointPrefix = "\xffread point 1"

// MaxIndexedBytes bounds the operations of a Read that has a ReadPoint.
const MaxIndexedBytes = 64 << 10

// readPointMark is the digest of the item that answers a ReadPoint. No result has it.
var readPointMark = wire.Digest{'p', 'o', 'i', 'n', 't'}

// Encode returns the operation that carries the point.
func (p ReadPoint) Encode() []byte {
	w := wire.Writer{B: []byte(readPointPrefix)}
	w.U64(uint64(p.Slot))
	w.Bool(p.Long)
	if p.RowDigests {
		w.Bool(true)
	}
	return w.B
}

// CutPoint returns an indexed read without its point, and that point. It reports false for any other read.
func (q *Read) CutPoint() (*Read, ReadPoint, bool) {
	last := len(q.Ops) - 1
	if last < 1 || !isPoint(q.Ops[last]) {
		return q, ReadPoint{}, false
	}
	r := wire.NewReader(q.Ops[last][len(readPointPrefix):])
	point, rest, size := ReadPoint{Slot: Seq(r.U64()), Long: r.Bool()}, *q, 0
	if r.Left() > 0 {
		if point.RowDigests = r.Bool(); !point.RowDigests || !point.Long {
			r.Fail()
		}
	}
	rest.Ops = q.Ops[:last]
	for _, op := range rest.Ops {
		size += len(op)
	}
	if r.Done() != nil || size > MaxIndexedBytes || (point.Long && last > 1) {
		return q, ReadPoint{}, false
	}
	return &rest, point, true
}

// AnswerPoint appends the item that says after which slot the other items were read.
func (a *ReadAnswer) AnswerPoint(slot Seq) {
	a.Items = append(a.Items, ReadItem{Kind: ReadRetry, Version: uint64(slot), Digest: readPointMark})
}

// SlotRead returns the slot after which the items were read, and whether the replica has understood a ReadPoint.
func (a *ReadAnswer) SlotRead() (slot Seq, indexed bool) {
	if n := len(a.Items); n > 0 && a.Items[n-1].Digest == readPointMark {
		return Seq(a.Items[n-1].Version), true
	}
	return a.Seq, false
}

// OfferRowDigests follows AnswerPoint, and says that the replica understands ReadPoint.RowDigests.
// It changes the kind of that item.
func (a *ReadAnswer) OfferRowDigests() { a.Items[len(a.Items)-1].Kind = ReadRefused }

// OffersRowDigests reports whether the answer is an indexed one with that offer.
func (a *ReadAnswer) OffersRowDigests() bool {
	_, indexed := a.SlotRead()
	return indexed && a.Items[len(a.Items)-1].Kind == ReadRefused
}

// pageMark is the digest of the item that says where a result has long values. No result has it.
var pageMark = wire.Digest{'p', 'a', 'g', 'e'}

// AddPage puts an encoded rowdigest.Page between the only result and the item of AnswerPoint.
func (a *ReadAnswer) AddPage(page []byte) {
	a.Items = slices.Insert(a.Items, 1, ReadItem{Digest: pageMark, Full: true, Result: page})
}

// CutPage removes what AddPage has added, and returns it.
func (a *ReadAnswer) CutPage() (page []byte, ok bool) {
	if len(a.Items) != 3 || a.Items[1].Digest != pageMark {
		return nil, false
	}
	page, a.Items = a.Items[1].Result, []ReadItem{a.Items[0], a.Items[2]}
	return page, true
}

package kv

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
)

const (
	pageHead = 1 + 8 + 1 + 2 // bytes of a result before its first pair: code, revision, kind and count
	pageTail = 8 + 1 + 4     // and at least after its last

	// cachedPageBytes is the start of a page whose values may enter the row cache. A long
	// list would only flush it.
	cachedPageBytes = 64 << 10
)

// page answers a Range by itself in the order of its scan, from protocol version 2 on. It
// encodes each pair as it comes, so a value is copied once, from the store into the result.
// Its encoding is that of a RangeReply, or the outline of that (package rowdigest), for which it reads no far value.
type page struct {
	store   *store // its room is the answer's
	op      Range
	encoded wire.Writer // pageHead bytes that encode fills in, and the pairs
	pairs   int
	tail    RangeReply // without pairs

	far     *rowdigest.Page // where the far values are; nil unless the client wants row digests
	omitted int             // bytes by which an outline is shorter than its pairs
}

// borrowingRows can read a value without copying or caching it. The value is valid until the next call.
type borrowingRows interface {
	Borrow(key []byte) (value []byte, ok bool)
}

// borrow is Get for a value that is needed only until the next call of the rows.
func (s *store) borrow(key []byte) (value []byte, ok bool) {
	if rows, ok := s.rows.(borrowingRows); ok {
		return rows.Borrow(key)
	}
	return s.rows.Get(key)
}

// readPage answers a Range whose revision has been checked.
func (s *store) readPage(op Range) *page {
	p := &page{store: s, op: op}
	if s.scope != nil && s.scope.Page != nil {
		p.far = &rowdigest.Page{Outlined: s.scope.Page.Outlined}
	}
	s.visitRange(op, func(r row) bool {
		if !op.CountOnly && !p.tail.More && !s.skips(&p.op, &r) {
			p.offer(r)
		}
		if op.NoCount {
			return !p.tail.More
		}
		if p.full() {
			return false
		}
		p.tail.Count++
		return true
	})
	if p.full() {
		p.tail.Rest = p.tail.Next
	} else if op.Part {
		p.tail.Rest = s.rest
	}
	return p
}

// full reports whether a part has all pairs that there is room for: the next begins behind them.
func (p *page) full() bool { return p.op.Part && p.tail.More && !p.atLimit() }

func (p *page) atLimit() bool { return p.op.Limit > 0 && int64(p.pairs) == p.op.Limit }

// size is the bytes of the pairs so far.
func (p *page) size() int { return p.written() + p.omitted }

func (p *page) written() int { return max(len(p.encoded.B)-pageHead, 0) }

func (p *page) offer(r row) {
	create, version, lease, near := meta(r.kind, r.record())
	if p.op.Excludes(create, r.mod) {
		return
	}
	pair := KV{Key: keyOf(r.stem), Create: create, Mod: r.mod, Version: version}
	switch {
	case p.op.KeysOnly || p.atLimit():
		p.add(&pair)
	case !isFar(r.kind):
		pair.Value, pair.Lease = near, lease
		p.add(&pair)
	case p.far != nil && p.far.Outlined:
		pair.Lease = lease
		p.addOutline(&pair, r)
	default:
		pair.Lease = lease
		p.addFar(&pair, r)
	}
}

// fits reports whether a pair of so many bytes belongs to the page. If not, the page ends before it.
func (p *page) fits(pair *KV, size int) bool {
	if p.atLimit() || p.pairs > 0 && p.size()+size > p.store.room {
		p.tail.More, p.tail.Next = true, pair.Key
	}
	return !p.tail.More
}

func (p *page) add(pair *KV) {
	if p.fits(pair, pair.size()) {
		p.reserve(pair.size())
		pair.encode(&p.encoded)
		p.pairs++
	}
}

// addFar looks up a far value. That does not count as rows passed, because the room bounds these lookups.
func (p *page) addFar(pair *KV, r row) {
	s := p.store
	get := s.rows.Get
	if p.size() >= cachedPageBytes {
		get = s.borrow
	}
	stored, ok := get(appendChangeKey(s.scratch(changeSize), r.mod, r.sub))
	pair.Value = farValue(stored, ok)
	offset := pageHead + p.written()
	if p.add(pair); p.far != nil && !p.tail.More {
		p.far.Offsets, p.far.Heads = append(p.far.Offsets, uint32(offset)), append(p.far.Heads, rowdigest.Head(stored))
	}
}

// addOutline is addFar with the digest of the row in place of the value's bytes.
func (p *page) addOutline(pair *KV, r row) {
	digest, length := changeDigest(p.store.rows, appendChangeKey(p.store.scratch(changeSize), r.mod, r.sub))
	length -= rowdigest.HeadBytes + 4 + len(pair.Key)
	if !p.fits(pair, pair.size()+length) {
		return
	}
	p.reserve(pair.size() + len(digest))
	p.far.Offsets = append(p.far.Offsets, uint32(len(p.encoded.B)))
	p.encoded.Bytes(pair.Key)
	p.encoded.U32(uint32(length))
	p.encoded.Raw(digest[:])
	pair.encodeNumbers(&p.encoded)
	p.pairs, p.omitted = p.pairs+1, p.omitted+length-len(digest)
}

// reserve makes room for more bytes. The buffer grows in steps of 8 that end at a full page,
// so that little of a long one is copied twice, or at what the limit is likely to need.
func (p *page) reserve(bytes int) {
	used := p.encoded.B
	need := pageHead + p.written() + bytes + pageTail
	if need <= cap(used) {
		return
	}
	size := need
	if p.pairs > 0 {
		size = max(need, pageHead+p.store.room+pageTail+4+2*MaxKey)
		for size/8 >= need {
			size /= 8
		}
		if left := p.op.Limit - int64(p.pairs); left > 0 && left < int64(size/bytes) {
			size = min(size, max(need+int(left)*bytes, 2*cap(used)))
		}
	}
	p.encoded.B = make([]byte, pageHead+p.written(), size)
	copy(p.encoded.B, used)
}

// encode hands its buffer to w, which holds only the result's code and revision.
func (p *page) encode(w *wire.Writer) {
	w.U8(opRange)
	if w.B = binary.BigEndian.AppendUint16(w.B, uint16(p.pairs)); p.pairs > 0 {
		copy(p.encoded.B[:pageHead], w.B)
		w.B = p.encoded.B
	}
	p.tail.encodeTail(w)
	if p.far != nil { // only now is the page sure to be the result
		*p.store.scope.Page = *p.far
	}
}

package kv

import (
	"bytes"
	"cmp"
	"container/heap"
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// partRows bounds the rows that a Part passes, and some more: then no read of many keys
// holds others up, or has to be ordered for what it costs.
const partRows = 1 << 14

// firstKeyRows bounds a Part in a transaction that asks only for the first key. Clients send one in place of a
// range that exceeds the allowance, so it must fit even if the range begins with many deleted keys.
const firstKeyRows = 512

// firstPartBytes bounds a Part at the present revision, from protocol version 2 on. Beside
// writes such a read is often ordered, and then every replica stores its answer.
const firstPartBytes = 256 << 10

// answerRange answers a Range whose revision has been checked.
func (s *store) answerRange(op Range) Reply {
	if s.scope != nil && op.countsSeparately() {
		return s.rangeThenCount(op)
	}
	if s.whole && protocol.Has(s.protocol, protocol.PagedReads) && op.inScanOrder() {
		return s.readPage(op)
	}
	return s.rangeKeys(op)
}

// backward reports whether the keys are visited in descending order.
func (op *Range) backward() bool { return op.NoCount && op.SortBy == TargetKey && op.Descending }

// inScanOrder reports whether the keys are visited in the order of the answer.
func (op *Range) inScanOrder() bool { return op.SortBy == TargetKey && !op.Descending || op.backward() }

// rangeKeys is answerRange in any order, also within a transaction.
func (s *store) rangeKeys(op Range) RangeReply {
	p, short := picker{store: s, op: op}, s.newShortlist(op)
	s.visitRange(op, func(r row) bool {
		p.count++
		switch {
		case op.CountOnly, s.skips(&op, &r):
		case short != nil:
			short.offer(r)
		default:
			p.offer(r)
		}
		complete := op.NoCount && op.inScanOrder() && p.bound != nil
		return !complete && !p.full()
	})
	if short != nil {
		short.drain(p.offer)
	}
	p.fetch()
	s.room -= p.size
	return p.reply()
}

// visitRange yields the keys that a Range looks at.
func (s *store) visitRange(op Range, yield func(row) bool) {
	if !op.single() && !op.CountOnly && !(op.Part && s.whole) { // a Part by itself is short enough
		yield = s.loading(op.SortBy == TargetValue, yield)
	}
	revision := op.Revision
	if revision <= 0 {
		revision = s.present()
	}
	over := 0 // rows that only later parts may pass
	if op.Part && s.scope != nil {
		yield = s.endingPart(yield)
	} else if op.Part {
		rows := s.limitPart()
		if s.hasAllowance() && !s.whole && op.Limit == 1 && op.NoCount {
			rows = min(rows, firstKeyRows)
		}
		over = max(s.left-rows, 0)
	}
	s.left, s.rest, s.datedBefore = s.left-over, nil, op.Before
	if op.backward() && !op.single() && !s.exhausted() {
		lo, hi := op.bounds()
		s.visitBack(lo, hi, revision, s.pending().affecting(op.Interval, revision), yield)
	} else {
		s.visit(op.Interval, revision, yield)
	}
	s.left, s.datedBefore = s.left+over, 0
}

// picker keeps the first pairs in the order of the answer that limit and room
// allow, whatever the order in which they are offered. It is a heap whose top
// is the last of them, so that its memory is bounded by the answer's. Far values are
// looked up at the end, for what is left then.
type picker struct {
	store *store // its room is the answer's
	op    Range
	kept  []picked
	size  int // of what is kept; at most the room between offers
	bound *KV // the first pair that was left out
	count int64
}

// full reports whether a part has all pairs that there is room for: the next begins behind
// them.
func (p *picker) full() bool {
	return p.op.Part && p.bound != nil && p.op.inScanOrder() && (p.op.Limit <= 0 || int64(len(p.kept)) < p.op.Limit)
}

// picked is a pair, and where its value stands if that is not looked up yet.
type picked struct {
	KV
	far []byte // its change row's key
	at  int64  // which of all keys it is
}

// size is at least the bytes of the pair in the answer.
func (p *picked) size() int {
	if p.far != nil && p.Value == nil {
		return p.KV.size() + nearMax
	}
	return p.KV.size()
}

func (p *picker) offer(r row) {
	if p.op.inScanOrder() && p.bound != nil {
		return // so that a long interval costs no copies
	}
	create, _, _, _ := meta(r.kind, r.record())
	if p.op.Excludes(create, r.mod) {
		return
	}
	later := isFar(r.kind) && p.op.SortBy != TargetValue
	one := picked{at: p.count, KV: p.store.pair(r, later || p.op.KeysOnly && p.op.SortBy != TargetValue)}
	if p.bound != nil && p.op.compare(&one.KV, p.bound) > 0 {
		return
	}
	if later && !p.op.KeysOnly {
		one.far = changeKey(r.mod, r.sub)
	}
	p.keep(one)
	heap.Fix(p, len(p.kept)-1) // spares the copy that heap.Push takes
	for p.exceeds(p.size, len(p.kept)) || p.op.Limit > 0 && int64(len(p.kept)) > p.op.Limit {
		p.leave(heap.Pop(p).(*picked))
	}
}

// exceeds reports whether so many pairs of that total size are too much for the answer.
func (p *picker) exceeds(size, pairs int) bool {
	return size > p.store.room && (pairs > 1 || !p.store.whole)
}

// fetch looks up the values that are missing, until the room is full.
func (p *picker) fetch() {
	slices.SortFunc(p.kept, func(a, b picked) int { return p.op.compare(&a.KV, &b.KV) })
	p.size = 0
	for i := range p.kept {
		one, missing := &p.kept[i], false
		if one.far != nil {
			if scope := p.store.scope; scope != nil && scope.Spent() {
				return
			}
			if missing = p.discardsTooMuch(); !missing {
				one.Value = bytes.Clone(p.store.far(one.far))
			}
		}
		if missing || p.exceeds(p.size+one.size(), i+1) {
			p.store.discarded += len(one.Value)
			p.kept = p.kept[:i]
			p.leave(one)
			return
		}
		p.size += one.size()
	}
}

// leave has the answer end before a pair.
func (p *picker) leave(one *picked) {
	if p.bound = &one.KV; p.full() {
		p.count = one.at - 1
	}
}

// Excludes reports whether the filters leave out a pair with these revisions.
func (op *Range) Excludes(create, mod int64) bool {
	return outside(mod, op.MinMod, op.MaxMod) || outside(create, op.MinCreate, op.MaxCreate)
}

// outside reports that a revision is excluded by a filter; 0 is no filter.
func outside(revision, min, max int64) bool {
	return min != 0 && revision < min || max != 0 && revision > max
}

func (p *picker) reply() RangeReply {
	var reply RangeReply
	if !p.op.NoCount {
		reply.Count = p.count
	}
	for _, one := range p.kept {
		reply.KVs = append(reply.KVs, one.KV)
	}
	if p.bound != nil {
		reply.More, reply.Next = true, p.bound.Key
	}
	if p.full() {
		reply.Rest = p.bound.Key
	} else if p.op.Part {
		reply.Rest = p.store.rest
	}
	p.op.strip(reply.KVs)
	return reply
}

// strip leaves out what is not wanted with KeysOnly: the value, and, as etcd does unless
// it had to look at the value, the lease.
func (op *Range) strip(kvs []KV) {
	for i := range kvs {
		if !op.KeysOnly {
			return
		}
		kvs[i].Value = nil
		if op.SortBy != TargetValue {
			kvs[i].Lease = 0
		}
	}
}

// Arrange makes an answer of all pairs that a Range without Limit finds.
func (op *Range) Arrange(kvs []KV) (reply RangeReply) {
	slices.SortFunc(kvs, func(a, b KV) int { return op.compare(&a, &b) })
	reply.KVs, reply.Count = kvs, int64(len(kvs))
	if op.Limit > 0 && reply.Count > op.Limit {
		reply.KVs, reply.More = kvs[:op.Limit], true
	}
	op.strip(reply.KVs)
	return reply
}

// compare is the order of the answer. It is total: no two pairs are equal.
func (op *Range) compare(a, b *KV) int {
	var c int
	switch op.SortBy {
	case TargetKey:
		c = bytes.Compare(a.Key, b.Key)
	case TargetVersion:
		c = cmp.Compare(a.Version, b.Version)
	case TargetCreate:
		c = cmp.Compare(a.Create, b.Create)
	case TargetMod:
		c = cmp.Compare(a.Mod, b.Mod)
	case TargetValue:
		c = bytes.Compare(a.Value, b.Value)
	}
	if op.Descending {
		c = -c
	}
	if c == 0 {
		c = bytes.Compare(a.Key, b.Key)
	}
	return c
}

// Len implements heap.Interface.
func (p *picker) Len() int { return len(p.kept) }

// Less implements heap.Interface: the last of the answer is on top.
func (p *picker) Less(i, j int) bool { return p.op.compare(&p.kept[i].KV, &p.kept[j].KV) > 0 }

// Swap implements heap.Interface.
func (p *picker) Swap(i, j int) { p.kept[i], p.kept[j] = p.kept[j], p.kept[i] }

// Push implements heap.Interface.
func (p *picker) Push(x any) { p.keep(x.(picked)) }

func (p *picker) keep(one picked) {
	p.kept = append(p.kept, one)
	p.size += one.size()
}

// Pop implements heap.Interface.
func (p *picker) Pop() any {
	n := len(p.kept) - 1
	one := p.kept[n]
	p.kept = p.kept[:n]
	p.size -= one.size()
	return &one
}

package kv

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// From protocol version 2 on, an operation that deletes many keys records a pending delete
// instead of their tombstones. Reads treat the keys as deleted at once, and Expire writes the
// tombstones in later slots, under the operation's revision (docs/adr/0015-large-operations.md).
//
//	pending  12 revision 8 serial 8 → sub 4, lease 8, key 4+n, end 4+n, writer
//
// A version that a pending delete covers is always the newest stored one of its key, because
// a write to such a key stores the tombstone first.
const (
	tagPending = 12

	deleteStep    = 2048 // weight of the keys that an operation deletes directly; see backgroundStep for a slot
	maxPending    = 256  // pending deletes, beyond which range deletes are direct and limited to maxDeletes
	tombstoneRows = 64   // what deleting a key costs besides its rows, mostly for hashing them
)

var pendingPrefix = []byte{tagPending}

// pendingDelete deletes the versions in an interval that are older than next.
type pendingDelete struct {
	serial uint64   // ascends in the order of creation
	next   position // of the next tombstone
	lease  int64    // if not 0, only versions with this lease
	keys   Interval // that remain; never a single key
	lo, hi []byte   // keys.bounds()
	by     Writer   // of its tombstones; zero if it is from before protocol version 9
}

func (p *pendingDelete) rowKey() []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64([]byte{tagPending}, uint64(p.next.revision)), p.serial)
}

func (p *pendingDelete) write(rows machine.Rows) {
	var w wire.Writer
	w.U32(p.next.sub)
	w.I64(p.lease)
	p.keys.encode(&w)
	rows.Set(p.rowKey(), p.by.appendTo(w.B))
}

func decodePending(key, value []byte) *pendingDelete {
	r := wire.NewReader(slices.Concat(key[1:], value))
	revision := r.I64()
	p := &pendingDelete{serial: r.U64(), next: position{revision, r.U32()}, lease: r.I64(), keys: Interval{r.Bytes(maxBound), r.Bytes(maxBound)}}
	if r.Left() > 0 {
		p.by = readWriter(&r)
	}
	if r.Done() != nil {
		panic("kv: the row of a pending delete is damaged")
	}
	p.lo, p.hi = p.keys.bounds()
	return p
}

func (p *pendingDelete) isAfter(revision int64, sub uint32) bool {
	return revision < p.next.revision || revision == p.next.revision && sub < p.next.sub
}

func (p *pendingDelete) covers(r row) bool {
	return p.isAfter(r.mod, r.sub) && bytes.Compare(p.lo, r.stem) <= 0 && bytes.Compare(r.stem, p.hi) < 0 &&
		(p.lease == 0 || p.lease == r.lease())
}

func (p *pendingDelete) endsLease() bool { return p.lease != 0 }

// pendingDeletes are in the order of their creation.
type pendingDeletes []*pendingDelete

// covering returns the one that deleted a version, or nil.
func (list pendingDeletes) covering(r row) *pendingDelete {
	for _, p := range list {
		if p.covers(r) {
			return p
		}
	}
	return nil
}

// affecting returns those that may have deleted keys of an interval up to a revision.
func (list pendingDeletes) affecting(keys Interval, revision int64) (some pendingDeletes) {
	for _, p := range list {
		if p.next.revision <= revision && (p.keys.Contains(keys.Key) || keys.Contains(p.keys.Key)) {
			some = append(some, p)
		}
	}
	return some
}

func hasPendingDeletes(rows machine.Rows, version int) (has bool) {
	if protocol.Has(version, protocol.LargeOperations) {
		_, _, has = rows.First(pendingPrefix, 8+8)
	}
	return has
}

// pending reads the pending deletes once per operation.
func (s *store) pending() pendingDeletes {
	if !s.deletesRead && hasPendingDeletes(s.rows, s.protocol) {
		s.rows.Scan([]byte{tagPending}, []byte{tagPending + 1}, func(key, value []byte) bool {
			s.deletes = append(s.deletes, decodePending(key, value))
			return true
		})
	}
	s.deletesRead = true
	return s.deletes
}

// addPending records a delete of at most count keys as the next changes of the operation.
func (s *store) addPending(keys Interval, lease int64, count uint32) {
	p := &pendingDelete{next: position{s.revision + 1, s.changes}, lease: lease, keys: keys, by: s.writer()}
	if list := s.pending(); len(list) > 0 {
		p.serial = list[len(list)-1].serial + 1
	}
	p.lo, p.hi = keys.bounds()
	p.write(s.rows)
	s.deletes, s.changes = append(s.deletes, p), s.changes+count
	if count > 0 {
		s.observeDeferredDelete(p)
	}
}

// defers reports whether the rest of a delete is to become pending.
func (s *store) defers(op DeleteRange) bool {
	return s.mayDefer && s.deleted >= deleteStep && !op.single()
}

// deferRange counts the keys of a range delete and leaves their tombstones for later.
func (s *store) deferRange(op DeleteRange, reply *DeleteReply) {
	var count uint32
	counts := s.counts()
	s.visit(op.Interval, s.present(), func(r row) bool {
		if len(counts) > 0 {
			counts.add(keyOf(r.stem), -1)
		}
		if count++; op.PrevKV {
			reply.Prev = append(reply.Prev, s.pair(r, false))
		}
		return true
	})
	if reply.Deleted += int64(count); count > 0 {
		s.addPending(op.Interval, 0, count)
	}
}

// deleteLeased deletes the keys of a lease that ends, and returns the lease as stored then.
func (s *store) deleteLeased(l lease) lease {
	// An earlier lease with this ID may still have many held rows.
	reused := slices.ContainsFunc(s.pending(), func(p *pendingDelete) bool { return p.lease == l.id })
	switch {
	case reused && l.weight == 0:
	case reused || protocol.Has(s.protocol, protocol.LargeOperations) && l.weight > deleteStep:
		keys, count := s.leaseSpan(l.id), uint32(0)
		if rest, remains := s.counts().skipEmpty(keys); remains {
			count = s.heldIn(rest, l)
		}
		s.addPending(keys, l.id, count)
	default:
		for _, key := range s.held(l.id) {
			if s.finishDelete(key) {
				l, _ = readLease(s.rows, l.id)
				continue
			}
			s.change(&KV{Key: key}, kindTombstone, s.before(key).version)
			s.rows.Delete(heldKey(l.id, key))
		}
	}
	return l
}

// heldIn returns the weight of a lease, or 0 if none of its keys is left in an interval, so that its end makes no
// revision. If the allowance ends before the search, the revision may have no changes.
func (s *store) heldIn(keys Interval, l lease) (count uint32) {
	left := s.left
	s.left = s.allowance(left)
	s.visit(keys, s.present(), func(r row) bool {
		if r.lease() == l.id {
			count = l.weight
		}
		return count == 0
	})
	if s.exhausted() {
		count = l.weight
	}
	s.left = left
	return count
}

// finishDelete writes the tombstone of a key if that is pending, and reports whether it was.
func (s *store) finishDelete(key []byte) bool {
	list := s.pending().affecting(Interval{Key: key}, s.present())
	if len(list) == 0 {
		return false
	}
	if r, ok := s.newestStored(key); ok {
		if p := list.covering(r); p != nil {
			s.writeTombstone(p, key, r.before())
			p.write(s.rows)
			return true
		}
	}
	return false
}

// writeTombstone makes the next change of a pending delete. The caller stores p.
func (s *store) writeTombstone(p *pendingDelete, key []byte, was before) {
	s.writeChange(p.next, &KV{Key: key}, kindTombstone, was.version, p.by)
	p.next.sub++
	if p.lease != 0 {
		s.counts().add(key, -1)
	}
	if was.lease == 0 {
		return
	}
	_, mod, sub, _ := splitVersion(was.version[:])
	if slices.ContainsFunc(s.deletes, func(q *pendingDelete) bool { return q.lease == was.lease && q.isAfter(mod, sub) }) {
		s.rows.Delete(heldKey(was.lease, key)) // its lease has ended, and another may have the ID
	} else {
		s.move(key, was.lease, 0)
	}
}

// visitHeld yields the newest stored versions of a lease's keys in an interval. Scans in
// ascending order continue where the last one ended, while First would look each key up in
// the store and fill the cache with it.
func (s *store) visitHeld(id int64, keys Interval, yield func(row) bool) {
	var lo, hi []byte
	more := true
	first := func(key []byte, value func() []byte) bool {
		stem, mod, sub, kind := splitVersion(key)
		more = yield(row{stem, mod, sub, kind, nil, value, id})
		return false
	}
	s.eachHeld(id, keys.Key, func(key []byte) bool {
		if !keys.Contains(key) {
			return false
		}
		lo = appendStem(lo[:0], key)
		hi = past(append(hi[:0], lo...))
		s.scan(lo, hi, first)
		return more
	})
}

// continueDelete writes the next tombstones of the oldest pending delete.
func continueDelete(rows machine.Rows) {
	version := machine.ProtocolOf(rows)
	if !hasPendingDeletes(rows, version) {
		return
	}
	s := newStore(rows, readHead(rows), machine.Call{Protocol: version})
	p := s.pending()[0]
	var keys [][]byte
	var were []before // of keys
	var weight uint32
	step := uint32(s.backgroundStep(deleteStep))
	take := func(r row) bool {
		if weight >= step {
			s.rest = keyOf(r.stem)
			return false
		}
		if weight += weigh(len(r.stem)); p.covers(r) {
			keys, were = append(keys, keyOf(r.stem)), append(were, r.before())
		}
		return true
	}
	s.left, s.rest = partRows, nil
	switch {
	case p.lease == 0:
		s.visitStored(p.keys, s.revision, nil, take)
	case protocol.Has(version, protocol.FastSweeps):
		s.visitHeld(p.lease, p.keys, take)
	default:
		s.eachHeld(p.lease, p.keys.Key, func(key []byte) bool {
			r, _ := s.newestStored(key)
			return p.keys.Contains(key) && take(r)
		})
	}
	for i, key := range keys {
		s.writeTombstone(p, key, were[i])
	}
	s.saveCounts()
	if p.keys.Key = s.rest; s.rest == nil {
		s.rows.Delete(p.rowKey())
	} else {
		p.write(s.rows)
	}
}

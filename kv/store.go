package kv

import (
	"bytes"
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/machine"
)

// patience is the number of rows a scan steps over before it seeks: a step is
// some ten times cheaper than a seek.
const patience = 16

// maxDeletes bounds the keys that one operation deletes directly: what it writes is held
// in memory until the batch is over, some 350 bytes a key.
const maxDeletes = 1 << 16

// longKey is the bytes of a key that count as much as another key.
const longKey = 256

// maxTxnRows bounds the rows that a transaction passes, a far value counting as
// one for every 64 bytes, and so does a key: each of its lists could go over the whole keyspace 128
// times. An operation by itself goes over it once or twice.
const maxTxnRows = 2 << 20

// boundless is more rows than there are.
const boundless = int(^uint(0) >> 1)

// deleteChunk bounds what a range delete keeps in memory at once, in keys.
const deleteChunk = 256

// store is a keyspace during one operation. The head is that of before the
// operation until commit.
type store struct {
	head
	rows    machine.Rows
	time    int64  // Call.Time; see clock
	now     int64  // the lease clock, milliseconds; meaningless if only reading
	changes uint32 // made by the operation so far
	room    int    // bytes of pairs that the answer may still take
	left    int    // rows that the operation may still pass; negative: what was seen is void
	whole   bool   // the answer takes its first pair even if that exceeds room
	rest    []byte // the first key that visit did not yield, if it ended because left is negative
	buffer  []byte // see scratch

	deletes     pendingDeletes // see pending
	deletesRead bool
	mayDefer    bool   // the operation's range deletes may become pending
	deleted     uint32 // weight of the keys that they deleted directly

	allCounts  keyCounts // see counts
	countsRead bool
	counted    keyCounts // those of them that the operation's range deletes use

	scope *readindex.Scope // nil unless it is an indexed read
	past  bool             // the head has an earlier revision than the rows

	ignoresVacancies bool // scans pass every deleted key; see tryRanges

	found     foundVersions // nil unless the operation names many keys
	discarded int           // bytes of values that were loaded and did not fit the answer

	unstamped      bool     // commit records no timestamp
	used           usedTime // see keyspaceSecond
	decisionSecond int64    // unless 0, it dates the versions of a part
	datedBefore    int64    // Range.Before of the range that is being visited

	keyspace []byte
	client   auth.PublicKey // who asks
	grants   machine.Grants // of that client key
	missing  *MissingRight  // see lack
	userName string         // for whom, while the rules are in force
	author   Writer         // of its versions, without their time; see writer
	rights   *rights        // of the user for whom it asks; nil: all

	loginPolicy machine.LoginPolicy
	login       LoginHash  // that the operation names, if it needs one; see speaksFor
	period      authPeriod // in which that login was checked
	loggedIn    bool       // the login was checked when a subscription opened, and may have expired since
	cluster     [32]byte   // which a SingleUseLogin must name
	seq         uint64     // of the slot; 0 in an unordered read

	permanent   bool            // see machine.Call.Permanent
	partCreates map[string]bool // the keys for which the client of a committed part had only the right create

	protocol int
	floor    int64 // see belowFloor
	limits   machine.Limits
	delegate bool // the client may act for any user
}

// scratch returns an empty buffer for the arguments of one call of rows, which keep none of them.
func (s *store) scratch(size int) []byte {
	if cap(s.buffer) < size {
		s.buffer = make([]byte, 0, size)
	}
	return s.buffer
}

// present is the newest revision that a read inside the operation sees.
func (s *store) present() int64 {
	if s.changes > 0 {
		return s.revision + 1
	}
	return s.revision
}

// row is a version row that a scan stands on, valid until the scan goes on.
type row struct {
	stem   []byte
	mod    int64
	sub    uint32
	kind   byte
	stored []byte        // meta
	load   func() []byte // if not nil, reads it instead
	heldBy int64         // if not 0, its lease, which is known without reading it
}

func (r *row) record() []byte {
	if r.load != nil {
		r.stored, r.load = r.load(), nil
	}
	return r.stored
}

// lazyRows can scan keys without reading values, which makes counting much faster.
type lazyRows interface {
	ScanLazy(lo, hi []byte, yield func(key []byte, value func() []byte) bool)
}

func (s *store) scan(lo, hi []byte, yield func(key []byte, value func() []byte) bool) {
	if rows, ok := s.rows.(lazyRows); ok {
		rows.ScanLazy(lo, hi, yield)
		return
	}
	var current []byte
	load := func() []byte { return current }
	s.rows.Scan(lo, hi, func(key, value []byte) bool {
		current = value
		return yield(key, load)
	})
}

func (r row) lease() int64 {
	if !isLeased(r.kind) {
		return 0
	}
	if r.heldBy != 0 {
		return r.heldBy
	}
	_, _, lease, _ := meta(r.kind, r.record())
	return lease
}

// value is the value of a row that is no tombstone, wherever it stands.
func (s *store) value(r row) []byte {
	if !isFar(r.kind) {
		_, _, _, near := meta(r.kind, r.record())
		return near
	}
	return s.far(changeKey(r.mod, r.sub))
}

// far is the value that a change row holds.
func (s *store) far(change []byte) []byte {
	stored, ok := s.rows.Get(change)
	if s.hasAllowance() {
		s.left -= keyRows + len(stored)/farRowBytes
	} else {
		s.left -= len(stored) / 64
	}
	return farValue(stored, ok)
}

func farValue(stored []byte, ok bool) []byte {
	if !ok {
		panic("kv: a far value is missing")
	}
	_, _, _, value := splitChange(stored)
	return value
}

// pair is a copy of the row's pair, without its value if so wanted.
func (s *store) pair(r row, keyOnly bool) KV {
	create, version, lease, _ := meta(r.kind, r.record())
	kv := KV{Key: keyOf(r.stem), Create: create, Mod: r.mod, Version: version, Lease: lease}
	if !keyOnly {
		kv.Value = bytes.Clone(s.value(r))
	}
	return kv
}

// visit yields the keys of an interval that exist at a revision, in ascending
// order, until yield returns false or the operation may pass no more rows.
// Nothing may be written meanwhile.
func (s *store) visit(i Interval, revision int64, yield func(row) bool) {
	if i.single() && revision == s.present() && !s.past {
		if r, ok := s.newest(i.Key); ok {
			yield(r)
		}
		return
	}
	s.visitStored(i, revision, s.pending().affecting(i, revision), yield)
}

// visitStored is visit that knows only of the given pending deletes.
func (s *store) visitStored(i Interval, revision int64, pending pendingDeletes, yield func(row) bool) {
	if s.exhausted() {
		return
	}
	lo, hi := i.bounds()
	var pass struct { // one allocation
		cut  cutoff
		dead streak
	}
	cut, dead := &pass.cut, &pass.dead
	cut.store, cut.revision = s, revision
	if i.single() {
		lo = stem(i.Key)
		lo, hi = at(lo, cut.of(lo)), past(stem(i.Key))
	}
	var decided []byte // stem of the key whose version at the revision is known
	for lo != nil && bytes.Compare(lo, hi) < 0 {
		from, idle := lo, 0
		lo = nil
		s.left -= patience
		s.scan(from, hi, func(key []byte, value func() []byte) bool {
			stem, mod, sub, kind := splitVersion(key)
			old := bytes.Equal(stem, decided)
			if s.left -= pending.passingRows(key, kind, s.hasAllowance()); s.left < 0 {
				if s.rest = keyOf(stem); old {
					s.rest = append(s.rest, 0)
				}
				return false
			}
			if old || cut.excludes(stem, mod) {
				if idle++; idle < patience {
					return true
				}
				if lo = bytes.Clone(stem); old {
					lo = past(lo)
				} else {
					lo = at(lo, cut.of(stem))
				}
				return false
			}
			idle = 0
			decided = append(decided[:0], stem...)
			r := row{stem, mod, sub, kind, nil, value, 0}
			if v, ok := dead.vacancyAt(s, &r, revision); ok {
				lo = v.hi
				return false
			}
			return (kind == kindTombstone || pending.covering(r) != nil || yield(r)) && !i.single()
		})
	}
}

// newest returns the version of a key that exists now, if there is one.
func (s *store) newest(key []byte) (r row, ok bool) {
	if s.left--; s.left < 0 {
		return r, false
	}
	r, ok = s.newestStored(key)
	return r, ok && s.pending().covering(r) == nil
}

// newestStored returns the newest version row of a key, unless that is a tombstone.
func (s *store) newestStored(key []byte) (r row, ok bool) {
	if s.found != nil {
		return s.newestFound(key)
	}
	name, value, ok := s.rows.First(appendStem(s.scratch(stemRoom(key)), key), suffixSize)
	if !ok {
		return r, false
	}
	stem, mod, sub, kind := splitVersion(name)
	return row{stem, mod, sub, kind, value, nil, 0}, kind != kindTombstone
}

// before is what a change must know of the version that it replaces; zero if there is none.
type before struct {
	version suffix
	lease   int64
}

func (r row) before() (b before) {
	versionKey(b.version[:0], r.mod, r.sub, r.kind) // in place
	b.lease = r.lease()
	return b
}

// before is the version of a key that exists now.
func (s *store) before(key []byte) (b before) {
	if r, ok := s.newest(key); ok {
		b = r.before()
	}
	return b
}

// change writes the two rows of one change. Of a tombstone, only the key counts.
func (s *store) change(kv *KV, kind byte, replaced suffix) {
	observed := s.observeChange(kv, kind == kindTombstone)
	by := s.writer()
	by.Created = s.partCreates[string(kv.Key)] || onlyCreates(s.grants, kv.Key)
	s.writeChange(position{s.revision + 1, s.changes}, kv, kind, replaced, by)
	if observed != nil {
		s.reportChange(observed, kind, replaced)
	}
	switch existed := replaced != (suffix{}); {
	case kind == kindTombstone && existed:
		s.counts().add(kv.Key, -1)
	case kind != kindTombstone && !existed:
		s.counts().add(kv.Key, 1)
	}
	s.changes++
}

// changeRoom is enough for the key and value of either row of a change by the operation's user.
func (s *store) changeRoom(key, value []byte) int {
	return stemRoom(key) + s.author.size() + 3*8 + len(value)
}

func (s *store) writeChange(at position, kv *KV, kind byte, replaced suffix, by Writer) {
	if by.Cause.inherits() {
		by = s.inheritWriter(by, kv.Key, replaced)
	}
	delete(s.found, string(kv.Key))
	near, far := kv.Value, []byte(nil)
	if isFar(kind) {
		near, far = nil, kv.Value
	}
	b := versionKey(appendStem(s.scratch(s.changeRoom(kv.Key, kv.Value)), kv.Key), at.revision, at.sub, kind)
	n := len(b)
	b = by.appendTo(b)
	if kind != kindTombstone {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(kv.Create)), uint64(kv.Version))
		if isLeased(kind) {
			b = binary.BigEndian.AppendUint64(b, uint64(kv.Lease))
		}
		b = append(b, near...)
	}
	s.rows.Add(b[:n:n], b[n:])
	b = appendChangeValue(appendChangeKey(b[:0], at.revision, at.sub), kind, replaced, kv.Key, far)
	s.rows.Add(b[:changeSize:changeSize], b[changeSize:])
	if kind == kindTombstone && protocol.Has(s.protocol, protocol.LargeOperations) {
		machine.Pay(s.rows, tombstoneRows)
	}
	if kind == kindTombstone {
		s.vacate(kv.Key, at)
	} else if replaced == (suffix{}) {
		s.vacancies().occupy(kv.Key)
	}
}

func (s *store) put(op Put) PutReply {
	var reply PutReply
	s.scratch(s.changeRoom(op.Key, op.Value)) // so that one buffer serves the whole put
	s.finishDelete(op.Key)
	create, version, was := s.revision+1, int64(1), before{}
	if r, ok := s.newest(op.Key); ok {
		was = r.before()
		create, version, _, _ = meta(r.kind, r.record())
		version++
		if op.PrevKV {
			kv := s.pair(r, false)
			reply.Prev = &kv
		}
		if op.IgnoreValue {
			op.Value = bytes.Clone(s.value(r))
		}
		if op.IgnoreLease {
			op.Lease = was.lease
		}
	}
	s.write(&KV{Key: op.Key, Value: op.Value, Create: create, Version: version, Lease: op.Lease}, was)
	return reply
}

// write puts a pair as the next change of the operation.
func (s *store) write(kv *KV, was before) {
	kind, far := byte(kindNear), len(kv.Value) > nearMax
	switch {
	case far && kv.Lease != 0:
		kind = kindFarLeased
	case far:
		kind = kindFar
	case kv.Lease != 0:
		kind = kindNearLeased
	}
	s.change(kv, kind, was.version)
	s.move(kv.Key, was.lease, kv.Lease)
}

func (s *store) deleteRange(op DeleteRange) DeleteReply {
	if op.Expired {
		defer s.causing(CauseTTL)()
	}
	if c := s.counted.of(op.Interval); c != nil {
		return s.deleteCounted(op, c)
	}
	var reply DeleteReply
	for {
		if s.defers(op) {
			s.deferRange(op, &reply)
			return reply
		}
		var keys [][]byte
		var were []before // of keys
		more := false
		s.visit(op.Interval, s.present(), func(r row) bool {
			keys, were = append(keys, keyOf(r.stem)), append(were, r.before())
			if op.PrevKV {
				reply.Prev = append(reply.Prev, s.pair(r, false))
			}
			s.deleted += weigh(len(r.stem))
			more = len(keys) == deleteChunk || s.defers(op)
			return !more
		})
		for i, key := range keys {
			s.remove(key, were[i])
		}
		reply.Deleted += int64(len(keys))
		if !more {
			return reply
		}
		op.Key = append(keys[len(keys)-1], 0)
	}
}

// remove deletes a key that exists as the next change of the operation.
func (s *store) remove(key []byte, was before) {
	s.change(&KV{Key: key}, kindTombstone, was.version)
	s.move(key, was.lease, 0)
}

// commit ends an operation that succeeded and began with the given head.
func (s *store) commit(before head) {
	s.saveCounts()
	if s.changes > 0 {
		s.revision++
		if n := s.sweepShare(); n > 0 {
			s.sweep(n)
		}
	}
	if s.revision != before.revision {
		s.recordTime(before)
	}
	if s.shard == servingShard && s.revision != before.revision {
		s.noteRevision()
	}
	if s.head != before {
		s.rows.Set(headKey, s.head.appendTo(s.scratch(maxHead)))
	}
}

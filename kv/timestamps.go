package kv

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// From protocol version 8 on, the first change in each second of Call.Time records a timestamp. From version 9 on,
// that is a second of the keyspace's time (keyspacetime.go). docs/internals/protocol/timestamps.md has the rules.
//
//	timestamp  15 revision 8 → second 8
//	timeline   16            → second 8, lostFrom 8, revision 8, oldest 8, trimmed 8, (from 8, to 8)…, tail
//	tail, from version 9 on  → decided 8, undated 8, 0
//
// Timestamps are keyed by revision, because compactions and streams look them up that way. Their
// seconds ascend too, from the last one below the compacted revision on.
const (
	tagStamp    = 15
	tagTimeline = 16

	maxBlindSpans = 16 // beyond which the oldest two become one

	// standingMillis is how far Call.Time may be ahead of the batch's own time before it counts as
	// standing still. One primary may date its batches a time bound late, and the next a bound early.
	standingMillis = 2000

	timelineTail = 8 + 8 + 1 // bytes; only a timeline that has it is of odd length

	maxSecond = 1 << 53 // later than any that a clock shows
)

var timelineKey = []byte{tagTimeline}

// stamp says that the changes after a revision began in a second, counted from 1970.
type stamp struct{ revision, second int64 }

func stampKey(revision int64) []byte {
	return binary.BigEndian.AppendUint64([]byte{tagStamp}, uint64(max(revision, 0)))
}

func decodeStamp(key, value []byte) stamp {
	return stamp{int64(binary.BigEndian.Uint64(key[1:])), int64(binary.BigEndian.Uint64(value))}
}

// blindSpan is the seconds from one to another, inclusive, at which the keyspace's state is unknown.
type blindSpan struct{ from, to int64 }

// timeline is what a keyspace knows about its timestamps as a whole.
type timeline struct {
	newest stamp
	// lostFrom, unless 0, begins a blind span that ends at the group's clocks.since. A recovery cannot know when it will end.
	lostFrom int64
	oldest   int64       // no timestamp is stored below this revision
	trimmed  int64       // the compacted revision whose obsolete timestamps are all deleted
	blind    []blindSpan // ascending and disjoint, at most maxBlindSpans

	hasTail bool  // it was written under protocol version 9, and has the fields below
	decided int64 // the second of the last decision that was after the keyspace's time
	undated int64 // the last second with a change that may be dated differently in another keyspace
}

func (t *timeline) encode() []byte {
	w := wire.Writer{B: make([]byte, 0, 5*8+16*len(t.blind)+timelineTail)}
	for _, n := range [...]int64{t.newest.second, t.lostFrom, t.newest.revision, t.oldest, t.trimmed} {
		w.I64(n)
	}
	for _, b := range t.blind {
		w.I64(b.from)
		w.I64(b.to)
	}
	if t.hasTail {
		w.I64(t.decided)
		w.I64(t.undated)
		w.U8(0)
	}
	return w.B
}

// splitTimeline cuts the tail off a timeline's row. It is nil if there is none.
func splitTimeline(value []byte) (front, tail []byte) {
	if n := len(value) - timelineTail; len(value)%2 == 1 && n > 0 {
		return value[:n], value[n:]
	}
	return value, nil
}

func decodeTimeline(value []byte) (t timeline) {
	value, tail := splitTimeline(value)
	if tail != nil {
		t.hasTail, t.decided, t.undated = true, int64(binary.BigEndian.Uint64(tail)), int64(binary.BigEndian.Uint64(tail[8:]))
	}
	r := wire.NewReader(value)
	t.newest.second, t.lostFrom, t.newest.revision, t.oldest, t.trimmed = r.I64(), r.I64(), r.I64(), r.I64(), r.I64()
	for r.Left() > 0 && r.Err() == nil {
		t.blind = append(t.blind, blindSpan{r.I64(), r.I64()})
	}
	if r.Done() != nil {
		panic("kv: the row of the timeline is corrupt")
	}
	return t
}

// addBlind adds a span, which may be empty.
func (t *timeline) addBlind(b blindSpan) {
	if b.from > b.to {
		return
	}
	all := append(t.blind, b)
	slices.SortFunc(all, func(x, y blindSpan) int { return cmp.Compare(x.from, y.from) })
	t.blind = all[:1]
	for _, next := range all[1:] {
		if last := &t.blind[len(t.blind)-1]; next.from <= last.to+1 {
			last.to = max(last.to, next.to)
		} else {
			t.blind = append(t.blind, next)
		}
	}
	if len(t.blind) > maxBlindSpans {
		t.blind[1].from, t.blind = t.blind[0].from, t.blind[1:]
	}
}

// endLoss turns lostFrom into a span that ends with a second.
func (t *timeline) endLoss(second int64) {
	if t.lostFrom != 0 {
		t.addBlind(blindSpan{t.lostFrom, second})
		t.lostFrom = 0
	}
}

// clocks are the times of a slot, in milliseconds since 1970. In a read, all but since differ between replicas.
type clocks struct {
	Call    int64 // Call.Time
	present int64 // of the batch, which is earlier while Call.Time stands still
	since   int64 // from when on the group has recorded every timestamp and lost no write; 0 if it does not know yet
}

// clock also works in Due, Expire and Bump, which get no call.
func (s *store) clock() (c clocks) {
	if rows, ok := s.rows.(interface {
		Clocks() (call, present, since int64)
	}); ok {
		c.Call, c.present, c.since = rows.Clocks()
		return c
	}
	return clocks{s.time, s.time, 1}
}

// timelineOf decodes a timeline row, which is nil before the first timestamp. h is the head before the operation.
func timelineOf(value []byte, h head, c clocks) timeline {
	t := timeline{lostFrom: 1}
	switch {
	case value != nil:
		t = decodeTimeline(value)
	case h.deleted(): // at any time up to now
		t.endLoss(cmp.Or(c.Call/1000, maxSecond))
	}
	if c.since != 0 {
		t.endLoss(c.since / 1000)
	}
	return t
}

// currentTimeline is timelineOf in the form of the group's protocol version.
func (s *store) currentTimeline(value []byte, h head, c clocks) timeline {
	t := timelineOf(value, h, c)
	if !t.hasTail && protocol.Has(s.protocol, protocol.KeyspaceTimes) {
		t.hasTail, t.undated = true, t.newest.second
	}
	return t
}

func (s *store) writeTimeline(value []byte) {
	s.rows.Set(timelineKey, value)
	s.used = usedTime{}
}

func (s *store) storedTimeline() []byte {
	if value, ok := s.rows.Get(timelineKey); ok {
		return value
	}
	return nil
}

// recordTime follows an operation that has raised the revision. Most only read one row.
func (s *store) recordTime(before head) {
	if !protocol.Has(s.protocol, protocol.Timestamps) || s.shard == splitShard || s.unstamped {
		return
	}
	c := s.clock()
	upToDate := func(u usedTime) bool {
		return u.settled && max(c.Call/1000, u.decided) <= u.stamped && !s.datesTooLate(c, u.stamped)
	}
	if upToDate(s.used) { // the writes have read the row already
		return
	}
	value := s.storedTimeline()
	if upToDate(usedTimeOf(value)) {
		return
	}
	t := s.currentTimeline(value, before, c)
	second := max(c.Call/1000, t.decided)
	stamps := value == nil || second > t.newest.second
	if stamps {
		s.addStamp(&t, stamp{before.revision, second})
	}
	if s.datesTooLate(c, t.newest.second) {
		t.addBlind(blindSpan{c.present/1000 + 1, t.newest.second}) // these would lack the change
	}
	if next := t.encode(); stamps || !slices.Equal(next, value) {
		s.writeTimeline(next)
	}
}

// datesTooLate reports whether a change that is dated with a second is too far ahead of the clocks.
func (s *store) datesTooLate(c clocks, second int64) bool {
	if protocol.Has(s.protocol, protocol.KeyspaceTimes) {
		return c.Call-c.present > standingMillis || 1000*second-c.Call > maxLeadMillis
	}
	return max(c.Call, 1000*second)-c.present > standingMillis
}

func (s *store) addStamp(t *timeline, x stamp) {
	t.newest = x
	key, value := stampKey(x.revision), binary.BigEndian.AppendUint64(nil, uint64(x.second))
	if s.changes > 0 {
		s.rows.Add(key, value)
	} else { // a recovery also raises a keyspace that has some rows of a backup
		s.rows.Set(key, value)
	}
}

// unchangedSinceStamp reports whether no key has changed after the newest timestamp. A Skip then records
// none, because it is accepted at the quota, and the timestamp would name the same keys as the next one.
func (s *store) unchangedSinceStamp() bool {
	if !protocol.Has(s.protocol, protocol.Timestamps) {
		return false
	}
	value := s.storedTimeline()
	if value == nil {
		return false
	}
	changed := false
	s.scan(changeKey(decodeTimeline(value).newest.revision+1, 0), []byte{tagChange + 1}, func([]byte, func() []byte) bool {
		changed = true
		return false
	})
	return !changed
}

// stampFrom returns the first timestamp whose revision is not below a given one.
func (s *store) stampFrom(revision int64) (x stamp, ok bool) {
	s.rows.Scan(stampKey(revision), timelineKey, func(key, value []byte) bool {
		x, ok = decodeStamp(key, value), true
		return false
	})
	return x, ok
}

// stampBelow returns the last timestamp below a revision. It has the second of that revision's changes.
func (s *store) stampBelow(revision int64) (x stamp, ok bool) {
	s.rows.ScanBack([]byte{tagStamp}, stampKey(revision), func(key, value []byte) bool {
		x, ok = decodeStamp(key, value), true
		return false
	})
	return x, ok
}

// firstStamp returns the first timestamp of a second or a later one, of those whose revision is not
// compacted. It bisects the revisions, and so seeks at most 64 times.
func (s *store) firstStamp(second int64) (first stamp, found bool) {
	for lo, hi := max(s.compacted, 0), s.revision; lo < hi; {
		mid := lo + (hi-lo)/2
		switch x, ok := s.stampFrom(mid); {
		case !ok:
			hi = mid
		case x.second < second:
			lo = x.revision + 1
		default:
			first, found, hi = x, true, mid
		}
	}
	return first, found
}

// trimStamps deletes at most n timestamps below the compacted revision, and reports whether more are left.
// The last of them stays, because it dates the revisions up to the next one.
func (s *store) trimStamps(n int) (more bool) {
	if !protocol.Has(s.protocol, protocol.Timestamps) {
		return false
	}
	value := s.storedTimeline()
	if value == nil {
		return false
	}
	t := decodeTimeline(value)
	if t.trimmed == s.compacted {
		return false
	}
	var old []stamp
	s.rows.Scan(stampKey(t.oldest), stampKey(s.compacted), func(key, value []byte) bool {
		old = append(old, decodeStamp(key, value))
		more = len(old) > n
		return !more
	})
	for i, x := range old {
		if t.oldest = x.revision; i+1 < len(old) {
			s.rows.Delete(stampKey(x.revision))
		} else if !more {
			t.blind = slices.DeleteFunc(t.blind, func(b blindSpan) bool { return b.to <= x.second })
		}
	}
	if !more {
		t.trimmed = s.compacted
	}
	s.rows.Set(timelineKey, t.encode())
	return more
}

// restoreTimeline follows a restore, and precedes its commit. saved is the head in the backup.
func (s *store) restoreTimeline(saved head) {
	if !protocol.Has(s.protocol, protocol.Timestamps) || s.shard == splitShard {
		return
	}
	now := s.clock().Call / 1000
	var t timeline
	if value := s.storedTimeline(); value != nil && s.compacted < s.revision {
		t = decodeTimeline(value)
		t.endLoss(now)
		t.addBlind(blindSpan{min(t.newest.second+1, now), now}) // the backup may end at any time after its last change
		if protocol.Has(s.protocol, protocol.KeyspaceTimes) {
			t.addBlind(blindSpan{now, t.newest.second}) // the backup's clock may be ahead by less than a decision can be
			t.decided = 0
		}
	} else { // the backup's timestamps are obsolete, and may be from a later clock
		t.addBlind(blindSpan{1, now})
		t.hasTail = protocol.Has(s.protocol, protocol.KeyspaceTimes)
	}
	if s.compacted == s.revision {
		s.addStamp(&t, stamp{s.revision - 1, now})
	} else if now > t.newest.second {
		s.addStamp(&t, stamp{saved.revision, now})
	}
	s.writeTimeline(t.encode())
}

// beginLoss follows the commit of a jump from a revision. After an offline recovery, the writes after the recovered
// state's time may be lost. A running group jumps when it takes a keyspace back from the lost target of a move.
// That target may have served it at any time after its last change here.
func (s *store) beginLoss(revision int64) {
	value := s.storedTimeline()
	if value == nil {
		return
	}
	c := s.clock()
	known := c.Call / 1000
	if running := c.since != 0; running {
		last, _ := s.stampBelow(revision)
		known = min(known, last.second)
	}
	t := decodeTimeline(value)
	t.lostFrom = cmp.Or(t.lostFrom, known+1)
	s.writeTimeline(t.encode())
}

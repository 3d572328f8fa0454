package kv

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// A range delete answers with the number of its keys, and counting millions of them in one slot
// would stop every keyspace of the node. So from protocol version 8 on:
//
//  1. A delete whose range is too long to count at once stores a count, and waits as it would for
//     a lock. Its client sends it again (countwait.go).
//  2. Expire extends the oldest unfinished count by one step in each slot.
//  3. Whatever creates or deletes a key that a count has passed corrects that count. A count thus
//     holds for the present revision, and needs no history.
//  4. The delete finds its count finished, and becomes a pending delete without any scan. The count
//     stays until the tombstones are written, so that a repetition scans nothing either.
//
// For example, a count of [a, z) has found 3 keys below m. A new key c makes that 4, and a new key
// x is left to a later step.
//
// The end of a large lease does not know where its keys are. They therefore stay in a count until
// they have their tombstones, and a delete of that range waits so long.
//
//	count  14 serial 8 → owner 8, asked 8, used 1, live 8, owed 4, key 4+n, end 4+n, next 4+n
const (
	tagCount = 14

	countStep = 1 << 15 // rows that a step passes, besides those that are owed
	maxOwed   = 1 << 18

	// countLifetime, in milliseconds, is how long a finished count waits for its delete to be sent again.
	countLifetime = 10 * 60_000
)

var countPrefix = []byte{tagCount}

// keyCount is the number of keys in a range, or in its beginning.
type keyCount struct {
	serial uint64 // ascends in the order of creation
	owner  twophase.Owner
	asked  int64 // when a delete last waited for it, or it was finished
	used   bool  // its delete has executed
	keys   Interval
	next   []byte // the first key that it has not passed; empty once it is finished
	live   int64  // keys before next
	owed   int    // rows that writers have added from next on since the last step

	changed bool // since it was read
}

func (c *keyCount) rowKey() []byte { return binary.BigEndian.AppendUint64([]byte{tagCount}, c.serial) }

func (c *keyCount) write(rows machine.Rows) {
	var w wire.Writer
	w.U64(uint64(c.owner))
	w.I64(c.asked)
	w.Bool(c.used)
	w.I64(c.live)
	w.U32(uint32(c.owed))
	c.keys.encode(&w)
	w.Bytes(c.next)
	rows.Set(c.rowKey(), w.B)
	c.changed = false
}

func decodeCount(key, value []byte) *keyCount {
	r := wire.NewReader(slices.Concat(key[1:], value))
	c := &keyCount{serial: r.U64(), owner: twophase.Owner(r.U64()), asked: r.I64(), used: r.Bool(), live: r.I64(), owed: int(r.U32()),
		keys: Interval{r.Bytes(maxBound), r.Bytes(maxBound)}, next: r.Bytes(maxBound)}
	if r.Done() != nil {
		panic("kv: the row of a count is corrupt")
	}
	return c
}

func (c *keyCount) finished() bool { return len(c.next) == 0 }

// passed returns the row keys between which the keys in live lie.
func (c *keyCount) passed() (lo, hi []byte) {
	lo, hi = c.keys.bounds()
	if !c.finished() {
		hi = appendEscaped([]byte{tagVersion}, c.next)
	}
	return lo, hi
}

// keyCounts are in the order of their creation. There are at most maxCounts.
type keyCounts []*keyCount

// of returns the count of exactly this range, or nil.
func (list keyCounts) of(keys Interval) *keyCount {
	for _, c := range list {
		if bytes.Equal(c.keys.Key, keys.Key) && bytes.Equal(c.keys.End, keys.End) {
			return c
		}
	}
	return nil
}

// running returns the count that takes the next step, or nil.
func (list keyCounts) running() *keyCount {
	for _, c := range list {
		if !c.finished() {
			return c
		}
	}
	return nil
}

// skipEmpty returns a range without its beginning, if a count knows that to be empty. It reports
// false if nothing remains.
func (list keyCounts) skipEmpty(keys Interval) (Interval, bool) {
	for _, c := range list {
		if !c.finished() || c.live != 0 || !c.keys.Contains(keys.Key) {
			continue
		}
		if c.keys.open() || !keys.Contains(c.keys.End) {
			return keys, false
		}
		keys.Key = c.keys.End
	}
	return keys, true
}

// add follows the creation (+1) or the deletion (-1) of a key.
func (list keyCounts) add(key []byte, delta int64) {
	for _, c := range list {
		switch {
		case !c.keys.Contains(key):
		case c.finished() || bytes.Compare(key, c.next) < 0:
			c.live += delta
			c.changed = true
		case delta > 0 && c == list.running(): // or writers could add keys faster than it passes them
			c.owed = min(c.owed+2*(1+stemRoom(key)/64), maxOwed)
			c.changed = true
		}
	}
}

// shared returns how many keys of a finished count this one has passed, if their ranges tell that.
func (c *keyCount) shared(other *keyCount) (keys int64, known bool) {
	from, to := other.keys.bounds()
	switch lo, hi := c.passed(); {
	case bytes.Compare(hi, from) <= 0 || bytes.Compare(to, lo) <= 0:
		return 0, true
	case bytes.Compare(lo, from) <= 0 && bytes.Compare(to, hi) <= 0:
		return other.live, true
	case bytes.Compare(from, lo) <= 0 && bytes.Compare(hi, to) <= 0:
		return c.live, true
	}
	return 0, c.live == 0 || other.live == 0
}

// clear follows the deletion of all keys of a finished count.
func (list keyCounts) clear(deleted *keyCount) {
	for _, c := range list {
		switch keys, known := c.shared(deleted); {
		case c == deleted || known && keys == 0:
			continue
		case known:
			c.live -= keys
		default:
			c.live, c.next = 0, c.keys.Key
		}
		c.changed = true
	}
	deleted.live = 0
}

// restartsRunning reports whether deleting the keys of a finished count would make the running one
// begin again. Such a delete waits, or by repeating it a client could starve a larger one.
func (list keyCounts) restartsRunning(deleted *keyCount) bool {
	running := list.running()
	if running == nil {
		return false
	}
	_, known := running.shared(deleted)
	return !known
}

func readCounts(rows machine.Rows, version int) (list keyCounts) {
	if !protocol.Has(version, protocol.CountedDeletes) {
		return nil
	}
	if _, _, ok := rows.First(countPrefix, 8); ok {
		rows.Scan(countPrefix, []byte{tagCount + 1}, func(key, value []byte) bool {
			list = append(list, decodeCount(key, value))
			return true
		})
	}
	return list
}

// counts reads the counts once per operation. saveCounts writes them back.
func (s *store) counts() keyCounts {
	if !s.countsRead {
		s.allCounts, s.countsRead = readCounts(s.rows, s.protocol), true
	}
	return s.allCounts
}

func (s *store) saveCounts() {
	for _, c := range s.allCounts {
		if c.live < 0 {
			panic("kv: a count is negative")
		}
		if c.changed {
			c.write(s.rows)
		}
	}
}

// dropCount deletes a count's row.
func (s *store) dropCount(c *keyCount) {
	s.rows.Delete(c.rowKey())
	s.allCounts = slices.DeleteFunc(s.allCounts, func(other *keyCount) bool { return other == c })
}

// extendCount has a count pass about so many more rows. It reports how many, and whether it has skipped any.
func (s *store) extendCount(c *keyCount, rows int) (passed int, skipped bool) {
	rest, remains := s.counts().skipEmpty(Interval{c.next, c.keys.End})
	skipped = !remains || !bytes.Equal(rest.Key, c.next)
	scan := store{rows: s.rows, protocol: s.protocol, left: rows}
	if remains {
		pending := s.pending().affecting(rest, s.revision)
		scan.visitStored(rest, s.revision, nil, func(r row) bool {
			if p := pending.covering(r); p == nil || p.lease != 0 {
				c.live++
			}
			scan.left -= len(pending) / 8
			return true
		})
	}
	c.next, c.owed, c.changed = scan.rest, 0, true
	return rows - scan.left, skipped
}

// due returns when Expire has work for a count. Nothing asks while a delete is pending.
func (c *keyCount) due() int64 {
	if c.used || !c.finished() {
		return 1 // at once
	}
	return c.asked + countLifetime
}

// orCountDue returns the earlier of a due time and that of the counts; 0 is never.
func orCountDue(rows machine.Rows, due int64) int64 {
	for _, c := range readCounts(rows, machine.ProtocolOf(rows)) {
		if due == 0 || c.due() < due {
			due = c.due()
		}
	}
	return due
}

// continueCounts drops the counts that nobody needs any more, and takes one step.
func continueCounts(rows machine.Rows, time int64) {
	version := machine.ProtocolOf(rows)
	list := readCounts(rows, version)
	if len(list) == 0 {
		return
	}
	s := newStore(rows, readHead(rows), machine.Call{Time: time, Protocol: version})
	s.allCounts, s.countsRead = slices.Clone(list), true
	for _, c := range list {
		obsolete := c.used && (len(s.pending()) == 0 || !c.finished())
		abandoned := !c.used && c.finished() && time >= c.due()
		if obsolete || abandoned {
			s.dropCount(c)
		}
	}
	if c := s.counts().running(); c != nil {
		s.extendCount(c, countStep+c.owed)
		c.asked = time
	}
	s.saveCounts()
}

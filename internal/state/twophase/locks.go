package twophase

import (
	"bytes"
	"iter"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// lockCounts are the rows of each kind of lock. The kinds lie apart, so that one seek finds a
// write lock however many read locks there are.
type lockCounts struct{ writes, reads int64 }

// lock is the row of a locked key.
type lock struct {
	holders  int64
	deadline int64 // the latest among all that have held it
	parts    holders
}

func (k *lock) Code(c *codec.Coder) {
	codec.Numbers(c, &k.holders, &k.deadline)
	if c.Optional(len(k.parts) > 0) {
		k.parts.Code(c)
	}
}

// kind returns the row and the count of write locks or of read locks.
func (l *Ledger) kind(write bool) (row byte, count *int64) {
	if write {
		return rowWriteLock, &l.locks.writes
	}
	return rowReadLock, &l.locks.reads
}

func lockKey(row byte, key []byte) []byte {
	return append(append(make([]byte, 0, 1+len(key)), row), key...)
}

func (l *Ledger) readLock(write bool, key []byte) (k lock) {
	if row, count := l.kind(write); *count > 0 {
		if raw, ok := l.Rows.Get(lockKey(row, key)); ok {
			codec.MustDecode(raw, &k)
		}
	}
	return k
}

func (l *Ledger) lock(keys []Key, id ID) {
	for _, key := range keys {
		row, count := l.kind(key.Write)
		k := l.readLock(key.Write, key.Name)
		if k.holders == 0 {
			*count++
		}
		l.Rows.Set(lockKey(row, key.Name), codec.Encode(&lock{k.holders + 1, max(k.deadline, id.Deadline), l.withHolder(k.parts, id)}))
	}
}

func (l *Ledger) unlock(keys []Key, id ID) {
	for _, key := range keys {
		row, count := l.kind(key.Write)
		if k := l.readLock(key.Write, key.Name); k.holders > 1 {
			l.Rows.Set(lockKey(row, key.Name), codec.Encode(&lock{k.holders - 1, k.deadline, k.parts.without(id)}))
		} else {
			*count--
			l.Rows.Delete(lockKey(row, key.Name))
		}
	}
}

// conflicts reports whether a part cannot have its locks. It never waits for them, so there is no deadlock.
func (l *Ledger) conflicts(keys []Key) bool {
	return slices.ContainsFunc(keys, func(k Key) bool {
		return l.readLock(true, k.Name).holders > 0 || k.Write && l.readLock(false, k.Name).holders > 0 || l.isReserved(k.Name) ||
			!k.Write && l.writers.refused.covers(k.Name, l.Present)
	})
}

// Claim is the keys from Lo up to Hi that an ordinary operation reads or writes.
type Claim struct {
	Lo, Hi []byte // Hi is excluded; nil: no bound
	Write  bool
}

func (c Claim) single() bool {
	return len(c.Hi) == len(c.Lo)+1 && c.Hi[len(c.Lo)] == 0 && bytes.HasPrefix(c.Hi, c.Lo)
}

// firstLock returns the first lock of one kind within a claim, or zero.
func (l *Ledger) firstLock(write bool, c Claim) lock {
	if c.single() {
		return l.readLock(write, c.Lo)
	}
	for k := range l.locksIn(write, c) {
		return k
	}
	return lock{}
}

// locksIn yields the locks of one kind within a claim. No row may be written meanwhile.
func (l *Ledger) locksIn(write bool, c Claim) iter.Seq[lock] {
	return func(yield func(lock) bool) {
		row, count := l.kind(write)
		lo, hi := lockKey(row, c.Lo), []byte{row + 1}
		if c.Hi != nil {
			hi = lockKey(row, c.Hi)
		}
		if *count > 0 && bytes.Compare(lo, hi) < 0 {
			l.Rows.Scan(lo, hi, func(_, value []byte) bool {
				var k lock
				codec.MustDecode(value, &k)
				return yield(k)
			})
		}
	}
}

// Admit reports whether an ordinary operation may run now. A write waits for any lock in its
// range and for a pause. A read waits for write locks, because their transaction may have been
// acknowledged, or applied elsewhere [I21].
func (l *Ledger) Admit(claims []Claim) bool {
	for _, c := range claims {
		k := l.firstLock(true, c)
		if k.holders == 0 && c.Write {
			k = l.firstLock(false, c)
		}
		// A lock that is this late waits for a group without a quorum. Keeping others from the range would not help.
		if k.holders > 0 && l.Time <= k.deadline+Window {
			l.reserve(c, claims)
		}
		if k.holders > 0 || c.Write && l.Paused() {
			l.waited = true
			return false
		}
	}
	for _, c := range claims {
		l.unreserve(c)
	}
	return true
}

// Idle reports whether Admit would let everything pass, and change nothing.
func (l *Ledger) Idle() bool {
	return l.prepared == 0 && len(l.waiting)+len(l.readers.waiting)+len(l.writers.waiting) == 0 && !l.Paused()
}

// Waited reports whether Admit has held an operation back since the last call. Its result must
// then be discarded. l may be nil.
func (l *Ledger) Waited() (waited bool) {
	if l != nil {
		waited, l.waited = l.waited, false
	}
	return waited
}

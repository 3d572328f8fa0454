package twophase

import (
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
)

// This file ends a stalled transaction early when somebody waits for its locks.
//
// A transaction across keyspaces has one "part" in each, which locks its keys when it is prepared. If the
// client crashes after sending only some parts, their locks would block others until the transaction's
// deadline, up to 10 s later. A keyspace cannot simply drop the lock, because the transaction may have
// committed elsewhere [I20]. So from protocol 4 on it "urges" the transaction, which asks for a decision now
// [I22]:
//
//  1. Each lock records its holders, and when they were prepared. So does each "pin", which keeps the lease of
//     a locked key from being revoked.
//  2. An operation or a part that has to wait urges every holder in its way that is at least 500 ms old,
//     without waiting for one to end before it urges the next. Each transaction is urged only once.
//  3. The transaction's first keyspace is its "coordinator", which collects the votes and decides. The others
//     are "participants". An urged participant sends its vote to the coordinator again, marked as urgent. An
//     urged coordinator asks the keyspaces that have not voted for a "fence".
//  4. A keyspace that has prepared its part answers with its vote. One that has not stores the fence, a promise
//     never to accept the part, and says so (fence.go). The transaction then aborts.
//
// For example, a client prepares its part in the coordinator, keyspace a, and crashes before it sends the part
// for b. A put meets the lock in a 600 ms later. Keyspace a sends Fence, b answers Fenced, a aborts and
// unlocks, and the put runs on its next attempt. Had b prepared its part, the transaction would have committed
// instead.
//
// The comments below say "the clocks" for Env.Present, the time of the current batch.
//
// See docs/internals/protocol/transactions.md.

const (
	// Patience is the age, in milliseconds, from which a waiter may end a lock's transaction.
	Patience = 500

	urgeStep = 4096 // holders of locks in ranges that one waiting operation looks at
)

// holder names a part that holds a lock or a pin.
type holder struct {
	deadline int64
	tag      uint64 // the start of its ID's hash
	since    int64  // the clocks when it was prepared
}

// holders are oldest first. They lack the parts that were prepared before protocol 4.
type holders []holder

func (list *holders) Code(c *codec.Coder) {
	codec.List(c, list, MaxPrepared+MaxOverdue, func(h *holder, c *codec.Coder) {
		codec.Numbers(c, &h.deadline, &h.since)
		codec.Numbers(c, &h.tag)
	})
}

func (id ID) tag() uint64 { return binary.BigEndian.Uint64(id.Hash[:]) }

func (l *Ledger) withHolder(list holders, id ID) holders {
	if !l.Fair {
		return list
	}
	return append(list, holder{id.Deadline, id.tag(), l.Present})
}

func (list holders) without(id ID) holders {
	if i := slices.IndexFunc(list, func(h holder) bool { return h.deadline == id.Deadline && h.tag == id.tag() }); i >= 0 {
		return slices.Delete(list, i, i+1)
	}
	return list
}

// elapsed reports whether so many milliseconds have passed since a reading of the clocks.
func (l *Ledger) elapsed(since, millis int64) bool {
	return remaining(l.Present, since, since+millis) == 0
}

// urge asks for a transaction to be decided now: its keyspaces either have their parts, or fence
// them. It cannot abort one whose parts were all accepted, so it is safe at any time [I20].
func (l *Ledger) urge(r *record) {
	if r.urged != 0 || r.stage == announcing {
		return
	}
	r.urged = l.Present
	l.write(r)
	l.announce(r, r.awaited())
}

// urges reports whether waiters end transactions. An unordered read must change nothing.
func (l *Ledger) urges() bool { return l.Fair && l.Send != nil && l.prepared > 0 }

// urgeOld urges the holders that were prepared at least Patience ago.
func (l *Ledger) urgeOld(list holders) {
	for _, h := range list {
		if !l.elapsed(h.since, Patience) || l.urged[h] {
			continue
		}
		if l.urged == nil {
			l.urged = map[holder]bool{}
		}
		l.urged[h] = true
		first := ID{Deadline: h.deadline}
		binary.BigEndian.PutUint64(first.Hash[:], h.tag)
		var ids []ID // more than one only if a client has searched for equal tags
		l.Rows.Scan(first.key(rowRecord), ID{Deadline: h.deadline + 1}.key(rowRecord), func(key, _ []byte) bool {
			id := idOf(key)
			if id.tag() == h.tag {
				ids = append(ids, id)
			}
			return id.tag() == h.tag
		})
		for _, id := range ids {
			l.urge(l.record(id))
		}
	}
}

// blockers returns the parts whose locks exclude a key.
func (l *Ledger) blockers(k Key) holders {
	list := l.readLock(true, k.Name).parts
	if k.Write {
		list = append(list, l.readLock(false, k.Name).parts...)
	}
	return list
}

// urgeBlockers is UrgeHolders for the keys of a part.
func (l *Ledger) urgeBlockers(keys []Key) {
	if l.urges() {
		for _, k := range keys {
			l.urgeOld(l.blockers(k))
		}
	}
}

// UrgeHolders is called when an operation has had to wait. It urges all old locks in its way together, so that
// many abandoned ones take no longer to end than one [I22].
func (l *Ledger) UrgeHolders(claims []Claim) {
	if !l.urges() {
		return
	}
	var inRanges holders
	for _, c := range claims {
		if c.single() {
			l.urgeOld(l.blockers(Key{Name: c.Lo, Write: c.Write}))
			continue
		}
		inRanges = l.appendHolders(inRanges, true, c)
		if c.Write {
			inRanges = l.appendHolders(inRanges, false, c)
		}
	}
	l.urgeOld(inRanges)
}

func (l *Ledger) appendHolders(list holders, write bool, c Claim) holders {
	for k := range l.locksIn(write, c) {
		if len(list) >= urgeStep {
			break
		}
		list = append(list, k.parts...)
	}
	return list
}

// UrgePins is UrgeHolders for the parts that pin a lease.
func (l *Ledger) UrgePins(lease int64) {
	if l.urges() {
		l.urgeOld(l.readPin(lease).parts)
	}
}

package host

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// Ledger returns the executed ledger of a keyspace, for reading until the next slot. It is nil
// unless the group serves the keyspace and runs transactions.
func (p Plane) Ledger(keyspace string) *twophase.Ledger { return p.exec.Ledger([]byte(keyspace)) }

// NextOpenLedger is Ledger for the first keyspace after a name that has open transactions.
func (p Plane) NextOpenLedger(after string) *twophase.Ledger { return p.exec.NextOpenLedger(after) }

// HasNotices reports whether there are notices to take, or new transactions whose notices may need repeating.
func (p Plane) HasNotices() bool { return p.exec.HasNotices() }

// TakeNotices returns what the group's keyspaces have come to say to others since the last call.
func (p Plane) TakeNotices() []twophase.Notice { return p.exec.TakeNotices() }

// Transactions returns what the replica has counted since it started.
func (p Plane) Transactions() twophase.Counts { return p.exec.Transactions() }

// OldestLock returns for how many milliseconds before now a transaction has held locks, or 0.
// It searches a bounded number of keyspaces and transactions.
func (p Plane) OldestLock(now int64) int64 {
	if locks := p.reader.Locks(now); len(locks) > 0 {
		return locks[0].AgeMillis
	}
	return 0
}

// ListLocks answers a control.GetLocks, or returns nil if reads have used up this round. owner
// gives a keyspace's group.
func (p Plane) ListLocks(asker auth.PublicKey, owner func(keyspace []byte) uint64) control.Message {
	list, busy := p.reader.ListLocks(asker, p.h.wall, owner)
	if busy {
		return nil
	}
	return &control.Locks{List: list}
}

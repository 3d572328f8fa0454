package exec

import (
	"slices"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// ledgerEnv is enough to read a keyspace's ledger as of the last slot that began.
func (c *controlled) ledgerEnv(t *tracked, keyspace []byte) twophase.Env {
	time := c.x.state.Time
	return twophase.Env{Rows: t.scope(keyspace, partSessions), Keyspace: string(keyspace), Time: c.state.CallTime(keyspace, time), Present: time,
		Fair: t.has(protocol.FairLocks), LightReads: t.has(protocol.LightReads), Bounded: t.has(protocol.ChargedWork), Distant: t.has(protocol.DistantGroups),
		Targeted: t.has(protocol.TargetedPenalties), Claims: t.has(protocol.ExclusiveTurns), Weighs: t.has(protocol.ShardLimits),
		Dated: t.has(protocol.KeyspaceTimes)}
}

// Ledger returns the executed ledger of a keyspace, which must only be read. It is nil unless the
// group serves the keyspace: during a move, a missing record may only be a row that has not arrived [I20].
func (x *Executor) Ledger(keyspace []byte) *twophase.Ledger { return x.ledgerIn(x.track(), keyspace) }

// ledgerIn is Ledger on the executed state or a view of it.
func (x *Executor) ledgerIn(t *tracked, keyspace []byte) *twophase.Ledger {
	if s := x.Control(); s == nil || !x.Has(protocol.Transactions) {
		return nil
	} else if _, served := s.Serves(keyspace); !served {
		return nil
	}
	return twophase.Open(x.state.derived.control.ledgerEnv(t, keyspace))
}

// NextOpenLedger returns the ledger of the first served keyspace after a name that has open
// transactions, or nil. It must only be read.
func (x *Executor) NextOpenLedger(after string) *twophase.Ledger {
	if x.Control() == nil || !x.Has(protocol.Transactions) {
		return nil
	}
	var next []byte
	from := append(indexKey(rowLedgerOpen, 0, []byte(after)), 0)
	x.track().scope(nil, partMachine).Scan(from, []byte{rowLedgerOpen + 1}, func(key, _ []byte) bool {
		if x.Serves(key[1+8:]) {
			next = slices.Clone(key[1+8:])
		}
		return next == nil
	})
	if next == nil {
		return nil
	}
	return x.Ledger(next)
}

// HasNotices reports whether, since the last TakeNotices, a keyspace has had something to say
// or has come to have open transactions, whose notices may need repeating.
func (x *Executor) HasNotices() bool { return len(x.notices) > 0 || x.opened }

// TakeNotices returns what the group's keyspaces have come to say to others since the last call.
func (x *Executor) TakeNotices() (notices []twophase.Notice) {
	notices, x.notices, x.opened = x.notices, nil, false
	return notices
}

// Transactions returns the replica's counts.
func (x *Executor) Transactions() twophase.Counts { return x.transactions }

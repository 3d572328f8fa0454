package kv

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/wire"
)

// Limits of operations and answers. From protocol version 2 on, MaxOp and MaxTxnOps are
// defaults: see Limits.
const (
	MaxKey     = 8 << 10    // bytes of a stored key
	MaxOp      = 3 << 19    // bytes of an encoded operation: 1.5 MiB; any but Replay has 8 KiB less
	MaxTxnOps  = 128        // compares, and operations of each branch, of a Txn
	MaxPayload = 2 << 20    // bytes of key-value pairs in one answer
	maxBound   = MaxKey + 1 // bytes of an interval's end: the successor of a key
)

// Codes of operations: the first byte of their encoding. All are below writerMark.
const (
	opPut         = 1
	opRange       = 2
	opDeleteRange = 3
	opTxn         = 4
	opCompact     = 5

	opGrant      = 16
	opRevoke     = 17
	opKeepAlive  = 18
	opTimeToLive = 19
	opLeases     = 20

	opChanges = 32
	opReplay  = 33

	opShareLogin = 40
	opTokenLogin = 41

	opLoginChallenge = 42
	opSingleUseLogin = 43
	opBoundLogin     = 44 // a SingleUseLogin with a hash

	opKeyChanges = 34
	opLeaseKeys  = 35
	opLimits     = 36

	opAs     = 48
	opAccess = 49
	opAsOf   = 50 // an As with a salt
)

// Op is an operation: Put, Range, DeleteRange, Txn or Compact; Grant, Revoke,
// KeepAlive, TimeToLive or Leases (lease.go); Changes (change.go) or
// Replay (replay.go); Access, or any of
// these As a user (access.go). DecodeOp
// makes only operations that keep the limits; Encode does not check them.
type Op interface {
	// Encode is the operation's canonical encoding.
	Encode() []byte
	encode(w *wire.Writer)
}

// Interval is a set of keys, written as etcd does. With an empty End it is
// Key alone; with an End of one zero byte all keys from Key on; otherwise the
// keys Key ≤ k < End, none if Key ≥ End. Key is not empty. Both are at most
// MaxKey+1 bytes, so that the successor of every key can be named.
type Interval struct{ Key, End []byte }

// Key is the interval that holds key alone.
func Key(key []byte) Interval { return Interval{Key: key} }

// Prefix is the interval of all keys that begin with p, not empty.
func Prefix(p []byte) Interval {
	for i := len(p) - 1; i >= 0; i-- {
		if p[i] != 0xff {
			end := bytes.Clone(p[:i+1])
			end[i]++
			return Interval{p, end}
		}
	}
	return Interval{p, []byte{0}}
}

// Empty reports whether no key can be in the interval.
func (i Interval) Empty() bool { return !i.single() && !i.open() && bytes.Compare(i.Key, i.End) >= 0 }

// single reports that the interval is one key.
func (i Interval) single() bool { return len(i.End) == 0 }

// open reports that the interval has no upper end.
func (i Interval) open() bool { return len(i.End) == 1 && i.End[0] == 0 }

// Contains reports whether key is in the interval.
func (i Interval) Contains(key []byte) bool {
	switch {
	case i.single():
		return bytes.Equal(key, i.Key)
	case bytes.Compare(key, i.Key) < 0:
		return false
	}
	return i.open() || bytes.Compare(key, i.End) < 0
}

// Put sets the value of Key, 1 to MaxKey bytes.
type Put struct {
	Key, Value  []byte
	Lease       int64 // that deletes the key when it ends; 0: none
	PrevKV      bool  // answer with the pair as it was before
	IgnoreValue bool  // keep the value that there is, and give none
	IgnoreLease bool  // keep the lease that there is, and give none
}

// DeleteRange removes all keys of the interval.
type DeleteRange struct {
	Interval
	PrevKV bool // answer with the pairs as they were before
	// Expired claims that the keys' TTL has passed, which their tombstones record as CauseTTL. The
	// replicas cannot check that. It needs protocol version 9.
	Expired bool
}

// Target is what a Compare or a sort looks at.
type Target uint8

// The targets. A sort may be by any up to TargetValue, a Compare of any but TargetKey.
const (
	TargetKey     Target = 0
	TargetVersion Target = 1
	TargetCreate  Target = 2
	TargetMod     Target = 3
	TargetValue   Target = 4
	TargetLease   Target = 5

	TargetUnchanged Target = 6 // see UnchangedSince
)

// Range reads the keys of the interval. The filters leave out of the answer,
// but not of its count, pairs whose revisions lie outside; 0 is no filter.
type Range struct {
	Interval
	Revision                             int64 // read as of it; 0 or less: the present
	Limit                                int64 // at most so many pairs; 0 or less: no limit
	SortBy                               Target
	Descending                           bool // ties are in ascending key order either way
	KeysOnly                             bool // leave values out, and leases too unless sorted by value
	CountOnly                            bool // leave the pairs out
	Part                                 bool // look at some thousand keys at most, and tell where the rest begins
	MinMod, MaxMod, MinCreate, MaxCreate int64

	// NoCount says that the reply's Count is not needed. In key order, ascending or descending, the
	// read then costs only what it returns. CountOnly overrides it. It needs protocol version 4;
	// package client reads with the count from an older cluster, except within a Txn.
	NoCount bool

	// Before, unless 0, is a time in seconds since 1970, and Revision is the keyspace's at that time. The read then also has
	// the writes of transactions across keyspaces that are dated before it, but were applied after that revision.
	// Client.MomentAt of package client returns both. It needs protocol version 9.
	Before int64
}

// Relation is how a Compare wants the stored to relate to the given.
type Relation uint8

// The relations, numbered as in etcd.
const (
	Equal    Relation = 0
	Greater  Relation = 1
	Less     Relation = 2
	NotEqual Relation = 3
)

// Compare is a condition of a Txn. It holds if it holds for each key of the
// interval. Where there is no key, numbers compare as 0, and no comparison of
// a value holds.
type Compare struct {
	Interval
	Target   Target
	Relation Relation
	Number   int64  // for all targets but TargetValue, else 0
	Value    []byte // for TargetValue, else empty
}

// Absent is the condition that key does not exist.
func Absent(key []byte) Compare { return ModIs(key, 0) }

// ModIs is the condition that key was last put at the given revision, its KV.Mod. A key that
// does not exist has revision 0, so the zero KV of a read that found nothing also works.
func ModIs(key []byte, revision int64) Compare {
	return Compare{Interval: Key(key), Target: TargetMod, Relation: Equal, Number: revision}
}

// ValueIs is the condition that key exists and has the given value.
func ValueIs(key, value []byte) Compare {
	return Compare{Interval: Key(key), Target: TargetValue, Relation: Equal, Value: value}
}

// UnchangedSince is the condition that key was neither put nor deleted after a revision. Pass the revision
// at which the key was read; splits and moves keep it valid. The condition fails wherever the
// history cannot prove it: after a restore or a recovery that may have lost writes, and for a key
// that does not exist once the revision is compacted. It needs protocol version 8.
func UnchangedSince(key []byte, revision int64) Compare {
	return Compare{Interval: Key(key), Target: TargetUnchanged, Relation: Equal, Number: revision}
}

// Txn runs Then if all compares hold, else Else, as one revision. Compares see
// the state before, also those of a Txn within; operations see what those before
// them did. Branches contain Put, Range, DeleteRange and Txn, and may neither put a
// key twice nor put and delete it (but see clashes). Compares are at most MaxTxnOps,
// and so are the operations of each branch, with those of both branches of each Txn
// within. From protocol version 2 on, Limits.TxnOps applies to each list by itself.
type Txn struct {
	Compares   []Compare
	Then, Else []Op
}

// Compact forgets what is not readable at Revision or later.
type Compact struct{ Revision int64 }

package exec

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/trail"
)

// Row keys. The group's own record stands alone; all else under the root stands
// under the hash of its keyspace, so that a partition is one range of rows:
//
//	0 | group 8                              the group's own record
//	1 | SHA-256(keyspace) 32 | 0 | …         sessions and results (session.go)
//	1 | SHA-256(keyspace) 32 | 1 | …         the machine's rows
//	2 to 11                                  not under the root (package engine)
const (
	spacePartition = engine.SpaceRows
	partSessions   = 0
	partMachine    = 1
)

// maxCost is how many rows the scans of one batch may pass: about a third of
// a second. Every 64 bytes that are got, passed or written count as much, a scan that
// begins as seekCost, and a row that is written as writeCost more. What comes after it in the batch is put off. A request that
// has begun may cost as much by itself, and answer maxAnswers bytes; then its other operations
// are left out.
const (
	maxCost    = 2 << 20
	writeCost  = 4       // a whole request of the smallest puts fits
	seekCost   = 32      // also where no row is found
	maxAnswers = 1 << 19 // so that the largest answer finds room after them
)

// maxReplaced is how many bytes of old rows one batch may replace before what
// comes after in it is refused, as for maxCost. They also bring the next boundary nearer.
const maxReplaced = 16 << 20

// changeBytes is what a change counts for beside its key on the way to the next
// boundary, until which it is held in memory.
const changeBytes = 128

// tracked is the state as a batch sees it. It counts what the batch costs, which is part
// of the protocol and must not depend on where a row happens to be stored.
type tracked struct {
	store    *engine.Engine
	version  int         // the protocol version under which the batch executes
	machine  int         // likewise the version of the machine's logic
	present  int64       // time that the batch has, which agreed time may be ahead of
	agreed   int64       // time of the slot, or else of the last one
	stamped  int64       // group.State.StampedSince, where control is nil
	history  wire.Digest // of the order up to the batch
	cost     int         // of what was read and written, in rows that a scan passes
	scanned  int         // rows that scans have passed; no result depends on it
	replaced uint64      // bytes of rows that were replaced
	changed  uint64      // changeBytes and the key's length, for each row written
	values   int         // bytes first written to those rows

	tentative *tentativeRun // nil unless store is an overlay
	trail     *trail.Slot   // nil unless an audit log wants the events
	running   []byte        // the keyspace of the present request or expiry
	expiring  *DueWork      // nil except in the steps of what is due

	uncharged int // of cost, what the present request has spent on the parts of others

	subscribers Subscribers // nil outside a committed slot
	report      *Report     // nil outside a slot

	alsoChanged [][]byte // keyspaces in which a restore has taken a step, or a transaction has committed
	restaged    bool     // the index of staged restores has changed

	control    *group.State // nil outside a slot, or if the group has none
	env        *group.Env
	usages     []*usage   // of the keyspaces that the slot has used, ascending by hash
	split      *splitting // nil unless the group is splitting shards
	yields     bool       // the split leaves this slot to its requests
	discarding bool       // the slot has deleted rows of an abandoned split's copy
	commits    *commits   // nil outside a slot, and unless the group runs transactions
}

// spent reports whether the batch has cost enough.
func (t *tracked) spent() bool { return t.cost > maxCost || t.replaced > maxReplaced }

// written is about how many bytes the batch has written.
func (t *tracked) written() int { return int(t.changed) + t.values }

// scope gives the rows of one part of one keyspace. Its writes are not accounted for; see metered.
func (t *tracked) scope(keyspace []byte, part byte) *scoped {
	s := t.scopeOf(sha256.Sum256(keyspace), part)
	s.name = keyspace
	return s
}

// scopeOf is scope for a keyspace of which only the hash is known.
func (t *tracked) scopeOf(hash wire.Digest, part byte) *scoped {
	s := &scoped{t: t, store: t.store}
	s.prefix, s.buffer = slices.Clip(appendPrefix(s.space[:0], hash, part)), s.space[machinePrefixBytes:]
	return s
}

func prefixOf(hash wire.Digest, part byte) []byte {
	return appendPrefix(make([]byte, 0, machinePrefixBytes), hash, part) // full, so callers may append to it
}

func appendPrefix(to []byte, hash wire.Digest, part byte) []byte {
	return append(append(append(to, spacePartition), hash[:]...), part)
}

// MachinePrefix returns what the engine's keys of a keyspace's machine rows begin with.
func MachinePrefix(keyspace []byte) []byte { return prefixOf(sha256.Sum256(keyspace), partMachine) }

// IsBulk reports whether a row has a user's data, or belongs to a client's session. The group's
// control state, its ledgers and the state of its restores can be read without these rows.
func IsBulk(key []byte) bool {
	if len(key) <= machinePrefixBytes {
		return false
	}
	if key[machinePrefixBytes-1] == partMachine {
		return !isInternal(wire.Digest(key[1:]))
	}
	switch key[machinePrefixBytes] {
	case rowSession, rowResult, rowClient, rowStagedPage:
		return true
	}
	return false
}

// scoped is the rows under one prefix.
type scoped struct {
	t      *tracked
	store  *engine.Engine
	name   []byte // of the keyspace; nil if only its hash is known
	prefix []byte
	buffer []byte
	meter  ScanMeter // nil unless the rows are those of a ReadOnly

	usage     *usage // if not nil, it accounts for the writes
	postponed bool   // see Postpone

	space [machinePrefixBytes + 102]byte // for prefix and buffer, because a request uses a dozen scopes, most for one short key
}

func (s *scoped) key(key []byte) []byte {
	s.t.limitTentative()
	s.buffer = append(append(s.buffer[:0], s.prefix...), key...)
	return s.buffer
}

func (s *scoped) Get(key []byte) ([]byte, bool) {
	value, ok := s.store.Get(s.key(key))
	s.t.cost += 1 + len(value)/64
	return value, ok
}

// Borrow is Get for a value that is needed once, and only until the next call. It costs the same.
func (s *scoped) Borrow(key []byte) ([]byte, bool) {
	value, ok := s.store.Borrow(s.key(key))
	s.t.cost += 1 + len(value)/64
	return value, ok
}

// Digest implements rowdigest.Rows.
func (s *scoped) Digest(key []byte) (digest wire.Digest, length int, ok bool) {
	digest, length, ok = s.store.Digest(s.key(key))
	s.t.cost += 1 + length/64
	return digest, length, ok
}

// Peek is Get at no cost, for packages directory and kv.
func (s *scoped) Peek(key []byte) ([]byte, bool) { return s.store.Get(s.key(key)) }

// length is the size of a row. It costs what reading the row does.
func (s *scoped) length(key []byte) (length int, known bool) {
	if length, known = s.store.Length(s.key(key)); known {
		s.t.cost += 1 + length/64
	}
	return length, known
}

func (s *scoped) Set(key, value []byte) { s.write(engine.Set, key, value) }

func (s *scoped) Add(key, value []byte) { s.write(engine.Add, key, value) }

func (s *scoped) Delete(key []byte) { s.write(engine.Delete, key, nil) }

// write returns the length of the value that it replaced, or engine.Absent.
func (t *tracked) write(op engine.Op, key, value []byte) int {
	t.cost += writeCost + (len(key)+len(value))/64
	if t.control != nil {
		t.control.Wrote(key[1:], value)
	}
	t.tellSubscribers(key, value)
	if t.expiring != nil {
		t.expiring.wrote(key)
	}
	t.report.wrote(key)
	first, old := t.store.Write(op, key, value)
	if first {
		t.replaced += uint64(max(old, 0))
		t.changed += changeBytes + uint64(len(key))
		t.values += len(value)
	}
	return old
}

// passCost is what a scan costs for a row.
func passCost(key []byte, length int) int { return 1 + len(key)/64 + length/64 }

// Protocol serves machine.ProtocolOf.
func (s *scoped) Protocol() int { return max(protocol.Oldest, s.t.version) }

// VersionFloor serves machine.EventLog. It is machine.Call.Floor, and 0 outside a slot.
func (s *scoped) VersionFloor() uint64 {
	if s.t.control == nil {
		return 0
	}
	return s.t.control.Floor()
}

// Clocks serves the timestamps of package kv. It returns what machine.Call.Time would be, the
// batch's own time, and group.State.StampedSince.
func (s *scoped) Clocks() (call, present, since int64) {
	t := s.t
	if t.control == nil {
		return t.agreed, t.agreed, t.stamped
	}
	if present = t.present; present == 0 { // the null batch has no time
		present = t.control.WallTime(t.control.Running(t.agreed))
	}
	return t.control.CallTimeAt(uint64(binary.BigEndian.Uint32(s.prefix[1:])), t.agreed), present, t.control.StampedSince(t.env)
}

// Pay implements machine.Payer.
func (s *scoped) Pay(rows int) {
	s.t.cost += rows
	s.t.limitTentative()
}

func (s *scoped) bounds(lo, hi []byte) (from, to []byte) {
	from = append(append([]byte(nil), s.prefix...), lo...)
	if hi != nil {
		return from, append(append([]byte(nil), s.prefix...), hi...)
	}
	to = append([]byte(nil), s.prefix...)
	to[len(to)-1]++ // the part byte is 0 or 1
	return from, to
}

func (s *scoped) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	key, value, ok = s.store.First(s.key(prefix), rest)
	if s.t.cost += 1 + len(value)/64; ok {
		key = key[len(s.prefix):]
	}
	return key, value, ok
}

func (s *scoped) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	s.scan(lo, hi, false, s.eager(yield))
}

func (s *scoped) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	s.scan(lo, hi, true, s.eager(yield))
}

// ScanLazy is Scan that reads a value only if yield asks for it. It costs the same.
func (s *scoped) ScanLazy(lo, hi []byte, yield func(key []byte, value func() []byte) bool) {
	s.scan(lo, hi, false, yield)
}

// ScanKeys implements keyscan.Scanner. It costs as much as Scan.
func (s *scoped) ScanKeys(lo, hi []byte, yield func(key []byte, length int) bool) {
	s.scanKeys(lo, hi, false, yield)
}

// ScanKeysBack implements keyscan.BackScanner. It costs as much as ScanBack.
func (s *scoped) ScanKeysBack(lo, hi []byte, yield func(key []byte, length int) bool) {
	s.scanKeys(lo, hi, true, yield)
}

func (s *scoped) scanKeys(lo, hi []byte, back bool, yield func(key []byte, length int) bool) {
	from, to := s.bounds(lo, hi)
	s.charge(seekCost)
	s.store.Scan(from, to, back, func(key []byte, length int, _ func() []byte) bool {
		key = key[len(s.prefix):]
		s.t.scanned++
		return s.charge(passCost(key, length)) && yield(key, length)
	})
}

// empty reports whether there is no row. It reads no value.
func (s *scoped) empty() bool {
	empty := true
	s.ScanLazy(nil, nil, func([]byte, func() []byte) bool {
		empty = false
		return false
	})
	return empty
}

// eager reads every value, and ends the scan at one that cannot be read.
func (s *scoped) eager(yield func(key, value []byte) bool) func([]byte, func() []byte) bool {
	return func(key []byte, read func() []byte) bool {
		value := read()
		return (value != nil || s.store.Err() == nil) && yield(key, value)
	}
}

func (s *scoped) scan(lo, hi []byte, back bool, yield func(key []byte, value func() []byte) bool) {
	from, to := s.bounds(lo, hi)
	s.charge(seekCost)
	s.store.Scan(from, to, back, func(key []byte, length int, value func() []byte) bool {
		key = key[len(s.prefix):]
		s.t.scanned++
		return s.charge(passCost(key, length)) && yield(key, value)
	})
}

// charge pays for a step of a scan and reports whether the scan may continue.
func (s *scoped) charge(cost int) bool {
	s.t.limitTentative()
	s.t.cost += cost
	return s.meter == nil || s.meter.Step(cost)
}

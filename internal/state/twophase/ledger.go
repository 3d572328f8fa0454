package twophase

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/machine"
)

// The rows of a Ledger. They lie beside the keyspace's sessions, so they move with it, stay with
// the parent in a split, and outlive its deletion.
//
//	0xe0                        head
//	0xe1 | deadline 8 | hash 32 record
//	0xe2 | deadline 8 | hash 32 storedPart, until the part is applied or aborted
//	0xe3 | deadline 8 | hash 32 Outcome, from the end of the record until Retention has passed
//	0xe4 | key                  write lock
//	0xe5 | key                  read lock
//	0xe6 | client 32            its prepared parts 8
//	0xe7 | deadline 8 | hash 32 the rest of a storedPart that exceeds maxPartRow
//	0xe7 | the same | 0         the peers of a wide record
//	0xe8 | lease 8              pin
//	0xe9 | deadline 8 | hash 32 fence, until the deadline: the client 32 if it has cancelled, or nothing
//	0xea | client 32            the fences that it has left by Cancel 8
//	0xeb                        queue
const (
	rowHead      = 0xe0
	rowRecord    = 0xe1
	rowPart      = 0xe2
	rowOutcome   = 0xe3
	rowWriteLock = 0xe4
	rowReadLock  = 0xe5
	rowClient    = 0xe6
	rowPartRest  = 0xe7
	rowPin       = 0xe8
	rowFence     = 0xe9
	rowCancels   = 0xea
	rowQueue     = 0xeb

	// maxPartRow lets a row fit the one frame in which a state transfer or a backup fetches it. A
	// storedPart repeats its keys, so it can be twice as long as the longest operation.
	maxPartRow = 7 << 19

	expireStep = 2048 // outcomes that one slot deletes
	expireTick = 1000 // ms to which expiries are rounded, so that they share slots
)

// Machine is a machine whose keyspaces take part in transactions.
type Machine interface {
	// CommitPart applies call.Op, which is Part.Then, Part.Else or what Ledger.Postpone got. It must not fail.
	// second is the decision's, or 0 if that is undated. call.Op is empty if only the keyspace's time must rise.
	CommitPart(rows machine.Rows, call machine.Call, second int64)
	// LeavesOutcome reports whether an operation may call Ledger.Prepare or Ledger.Cancel.
	LeavesOutcome(op []byte) bool
	// PartLinks returns Manifest.Links if an operation may call Ledger.Prepare, and otherwise 0.
	PartLinks(keyspace, op []byte) int
}

// Of returns the ledger of the keyspace that a machine's rows belong to. It is nil for the rows
// of a proof and before protocol 3, and unless create also if the ledger is empty.
func Of(rows machine.Rows, create bool) *Ledger {
	if r, ok := rows.(interface{ Ledger(create bool) *Ledger }); ok {
		return r.Ledger(create)
	}
	return nil
}

// Counts are what the ledgers of a replica have done since it started. No result depends on them.
type Counts struct {
	Commits, Aborts uint64 // that its keyspaces have decided as coordinators
	Conflicts       uint64 // parts that met a lock, a waiting operation, a pause or a hold
	Waits           uint64 // times that an ordered operation had to wait
	ScanWaits       uint64 // of those, by scans across shards
}

// Env is what a Ledger sees of its replica.
type Env struct {
	Rows     machine.Rows // the keyspace's session part
	Keyspace string
	Time     int64 // machine.Call.Time of the last slot that began; it never goes back [I14]
	Present  int64 // the time of that batch itself, which goes on after the clocks were set back
	Held     bool  // a split or a backup waits for the locks to end, so no part is accepted
	Fair     bool  // the group has protocol.FairLocks

	LightReads bool // the group has protocol.LightReads
	Bounded    bool // the group has protocol.ChargedWork
	Distant    bool // the group has protocol.DistantGroups
	Targeted   bool // the group has protocol.TargetedPenalties
	Claims     bool // the group has protocol.ExclusiveTurns
	Weighs     bool // the group has protocol.ShardLimits
	Dated      bool // the group has protocol.KeyspaceTimes

	// Only a ledger that is changed needs these.
	Counts  *Counts
	Clients Clients                           // may be nil
	Send    func(Notice)                      // gets each notice as it becomes true
	Apply   func(writes []byte, second int64) // calls Machine.CommitPart

	Released func(id ID, client [32]byte, o Outcome) // told how each prepared part ends; may be nil
}

// Ledger is the transactions of one keyspace during one slot, or during one look at the state.
type Ledger struct {
	Env
	head
	stored   []byte // the head's row as it was loaded
	waited   bool
	accepted bool
	queue    *queue           // nil until openQueue
	urged    map[holder]bool  // since Open; at most one for each part
	peers    map[ID]widePeers // that were read since Open; at most one for each wide record
}

type head struct {
	open, prepared int64 // records, and those of them that hold locks
	bytes          int64 // of the prepared parts
	locks          lockCounts
	expiry         int64 // agreed time at which outcomes are to be deleted next; 0: there are none
	generation     uint64
	waiting        reservations
	pause, drain   pause
	spare          codec.Spare

	// From protocol 4 on.
	readers readers
	writers writers
	outage
	fences            int64 // their rows
	queued, penalized bool  // the queue has a row, and penalties in it
	exclusive         bool  // it has exclusive turns, from protocol 8 on
}

func (h *head) Code(c *codec.Coder) {
	codec.Numbers(c, &h.open, &h.prepared, &h.bytes, &h.locks.writes, &h.locks.reads, &h.expiry)
	codec.Numbers(c, &h.generation)
	h.waiting.Code(c)
	h.pause.Code(c)
	h.drain.Code(c)
	h.spare.Code(c)
	if c.Optional(h.reviewed != 0 || h.fences > 0 || h.queued || h.readers.used() || h.writers.used()) {
		h.readers.Code(c)
		h.writers.Code(c)
		h.outage.Code(c)
		codec.Numbers(c, &h.fences)
		c.Bools(&h.queued, &h.penalized)
		if c.Optional(h.exclusive) {
			c.Bools(&h.exclusive)
		}
	}
}

// Open reads a keyspace's ledger, which may be empty.
func Open(e Env) *Ledger {
	if e.Clients == nil {
		e.Clients = noClients{}
	}
	l := &Ledger{Env: e}
	if raw, ok := e.Rows.Get([]byte{rowHead}); ok {
		l.stored = bytes.Clone(raw)
		codec.MustDecode(l.stored, &l.head)
	}
	return l
}

// Agenda is what a ledger asks of its group. The zero value is that of an empty ledger.
type Agenda struct {
	Due  int64 // agreed time at which Expire is wanted; 0: it is not
	Open bool  // its members have notices to repeat
}

// Agenda returns the present one.
func (l *Ledger) Agenda() Agenda { return Agenda{l.expiry, l.open > 0} }

// Save ends a slot.
func (l *Ledger) Save() {
	l.saveQueue()
	switch raw := codec.Encode(&l.head); {
	case l.Agenda() != Agenda{}:
		if !bytes.Equal(raw, l.stored) {
			l.Rows.Set([]byte{rowHead}, raw)
		}
	case l.stored != nil:
		l.Rows.Delete([]byte{rowHead})
	}
}

// Locked reports whether any part is prepared.
func (l *Ledger) Locked() bool { return l.prepared > 0 }

// Accepted reports whether Prepare has been called since Open.
func (l *Ledger) Accepted() bool { return l.accepted }

// Bytes is the size of the prepared parts. They count against the quota, because they must commit.
func (l *Ledger) Bytes() int64 { return l.bytes }

// Void drops the writes of the parts that are prepared now, because the keyspace is being deleted.
// Such a transaction counts as earlier than the deletion, so neither has to wait for the other.
func (l *Ledger) Void() { l.generation++ }

// expireBy has Expire called once a time has passed.
func (l *Ledger) expireBy(time int64) {
	if due := (time/expireTick + 1) * expireTick; l.expiry == 0 || due < l.expiry {
		l.expiry = due
	}
}

// Expire deletes some of the outcomes whose Retention has passed. Open records never expire [I20].
func (l *Ledger) Expire() {
	var expired [][]byte
	l.expiry = 0
	l.Rows.Scan([]byte{rowOutcome}, []byte{rowOutcome + 1}, func(key, _ []byte) bool {
		if end := idOf(key).Deadline + Retention; end >= l.Time || len(expired) == expireStep {
			l.expireBy(end)
			return false
		}
		expired = append(expired, bytes.Clone(key))
		return true
	})
	for _, key := range expired {
		l.Rows.Delete(key)
	}
	l.expireFences()
	if l.queued {
		l.openQueue() // Save keeps what is left of it
	}
	l.keepPauses()
}

func (l *Ledger) record(id ID) *record {
	if l.open == 0 {
		return nil
	}
	raw, ok := l.Rows.Get(id.key(rowRecord))
	if !ok {
		return nil
	}
	return l.decodeRecord(id, raw)
}

// decodeRecord reads the peers of a wide record only once, however many of them a slot hears.
func (l *Ledger) decodeRecord(id ID, raw []byte) *record {
	r := &record{id: id}
	codec.MustDecode(raw, r)
	if len(r.peers) > 0 {
		return r
	}
	peers, known := l.peers[id]
	if !known {
		row, _ := l.Rows.Get(peersKey(id))
		codec.MustDecode(row, &peers)
		if l.peers == nil {
			l.peers = map[ID]widePeers{}
		}
		l.peers[id] = peers
	}
	r.peers = peers
	return r
}

func peersKey(id ID) []byte { return append(id.key(rowPartRest), 0) }

func (l *Ledger) write(r *record) { l.Rows.Set(r.id.key(rowRecord), codec.Encode(r)) }

func (l *Ledger) storePart(id ID, raw []byte) {
	if len(raw) > maxPartRow {
		l.Rows.Add(id.key(rowPartRest), raw[maxPartRow:])
		raw = raw[:maxPartRow]
	}
	l.Rows.Add(id.key(rowPart), raw)
}

// takePart deletes a stored part, and returns it with its size.
func (l *Ledger) takePart(id ID) (p storedPart, size int) {
	raw, _ := l.Rows.Get(id.key(rowPart))
	if len(raw) == maxPartRow {
		rest, _ := l.Rows.Get(id.key(rowPartRest))
		raw = slices.Concat(raw, rest)
		l.Rows.Delete(id.key(rowPartRest))
	}
	codec.MustDecode(raw, &p)
	l.Rows.Delete(id.key(rowPart))
	return p, len(raw)
}

// outcome returns that of a transaction that has no open record, or Unknown if none is kept.
func (l *Ledger) outcome(id ID) Outcome {
	if raw, ok := l.Rows.Get(id.key(rowOutcome)); ok {
		return Outcome(raw[0])
	} else if fenced, _ := l.readFence(id); fenced {
		return Aborted
	}
	return Unknown
}

func (l *Ledger) keepOutcome(id ID, o Outcome) {
	l.Rows.Set(id.key(rowOutcome), []byte{byte(o)})
	l.expireBy(id.Deadline + Retention)
}

// close replaces a record by its outcome.
func (l *Ledger) close(r *record, o Outcome) {
	l.Rows.Delete(r.id.key(rowRecord))
	if r.wide() {
		l.Rows.Delete(peersKey(r.id))
	}
	l.open--
	l.keepOutcome(r.id, o)
}

func clientKey(client [32]byte) []byte { return append([]byte{rowClient}, client[:]...) }

func (l *Ledger) preparedBy(client [32]byte) int64 { return l.counter(clientKey(client)) }

// counter reads a row that addTo keeps.
func (l *Ledger) counter(key []byte) int64 {
	if raw, ok := l.Rows.Get(key); ok {
		return int64(binary.BigEndian.Uint64(raw))
	}
	return 0
}

// account adds a stored part of some size to the counts, or with sign -1 removes it.
func (l *Ledger) account(client [32]byte, size int, sign int64) {
	l.prepared, l.bytes = l.prepared+sign, l.bytes+sign*int64(size)
	l.addTo(clientKey(client), sign)
}

func (l *Ledger) addTo(key []byte, delta int64) {
	if count := l.counter(key) + delta; count > 0 {
		l.Rows.Set(key, binary.BigEndian.AppendUint64(nil, uint64(count)))
	} else {
		l.Rows.Delete(key)
	}
}

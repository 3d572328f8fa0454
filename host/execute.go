package host

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// Row keys. The group's own record stands alone; all else under the root stands
// under the hash of its keyspace, so that a partition is one range of rows:
//
//	0 | group 8                              the group's own record
//	1 | SHA-256(keyspace) 32 | 0 | …         sessions and results (session.go)
//	1 | SHA-256(keyspace) 32 | 1 | …         the machine's rows
//	2 to 10                                  not under the root (package engine)
const (
	spacePartition = engine.SpaceRows
	partSessions   = 0
	partMachine    = 1
)

// groupState is the group's own record: where execution stands.
type groupState struct {
	seq      uint64
	time     int64 // agreed time
	history  wire.Digest
	bytes    uint64            // of request bodies, of rows replaced and of changes, since the last boundary
	boundary uint64            // the last slot at which the order asked for a checkpoint
	since    int64             // agreed time of that, or of the first slot
	next     wire.Digest       // of the configuration that ended the epoch with this slot, else zero
	protocol int               // version of the next slot; stored from version 2 on
	summary  directory.Summary // stored once the group has a control state
	partial  bool              // a state is being installed: rows are of no one slot
	// preparing is group.State.Preparing. It is stored unless 0, so that an older build
	// refuses the state instead of computing other roots from it.
	preparing int
}

func (g *groupState) encode() []byte {
	var w wire.Writer
	w.U64(g.seq)
	w.I64(g.time)
	w.Raw(g.history[:])
	w.U64(g.bytes)
	w.U64(g.boundary)
	w.I64(g.since)
	w.Raw(g.next[:])
	if g.protocol > protocol.Oldest {
		w.U16(uint16(g.protocol))
	}
	if g.summary != (directory.Summary{}) {
		w.Raw(codec.Encode(&g.summary))
	}
	w.Bool(g.partial)
	if g.preparing != 0 {
		w.U16(uint16(g.preparing))
	}
	return w.B
}

func decodeState(b []byte) (g groupState, err error) {
	r := wire.NewReader(b)
	g = groupState{seq: r.U64(), time: r.I64(), history: r.Digest(), bytes: r.U64(), boundary: r.U64(), since: r.I64(), next: r.Digest()}
	if g.protocol = protocol.Oldest; r.Left() > 1 {
		if g.protocol = int(r.U16()); g.protocol <= protocol.Oldest || g.protocol > protocol.Newest {
			r.Fail()
		}
	}
	if r.Left() > directory.SummarySize {
		codec.MustDecode(r.Raw(directory.SummarySize), &g.summary)
	}
	g.partial = r.Bool()
	if r.Left() > 0 {
		if g.preparing = int(r.U16()); g.preparing <= g.protocol || g.preparing > protocol.Newest {
			r.Fail()
		}
	}
	if err := r.Done(); err != nil {
		return g, fmt.Errorf("%w (%w)", protocol.ErrOtherVersion, err)
	}
	return g, nil
}

func (h *Host) loadState() (err error) {
	value, ok := h.o.Store.Get(engine.RecordKey(h.cfg.Group))
	if !ok {
		if h.o.Store.Applied() != 0 {
			return errors.New("the store has data but no record of this group: it belongs to another group")
		}
		return nil
	}
	h.state, err = decodeState(value)
	return err
}

// lost gives up rows that are older than the log goes back. The log still knows
// every vote, so this replica votes on; the state is fetched from the others as
// if one had been being installed. It precedes openRows.
func (h *Host) lost() {
	h.state.partial = true
	h.o.Store.Set(engine.RecordKey(h.cfg.Group), h.state.encode())
	h.o.Store.Commit(h.state.seq)
}

// openRows opens the engine. A migration undoes the slots above stable.
func (h *Host) openRows(stable pbft.Seq) error {
	rows, err := engine.Open(engine.Options{Store: h.o.Store, Group: h.cfg.Group, BufferBytes: h.o.Journal, Run: h.jobs.run,
		Partial: h.state.partial, Stable: uint64(stable), Migrate: h.o.Migrate})
	if err != nil {
		return err
	}
	h.rows, h.checkpoints.rows = rows, rows
	return h.loadState()
}

// intervalTime is the agreed time, in milliseconds, after which the next slot is a boundary:
// where little is ordered, but all the time, checkpoints would come too rarely to halve a
// time-out that a view change has doubled.
const intervalTime = 2000

// changeBytes is what a change counts for beside its key on the way to the next
// boundary, until which it is held in memory.
const changeBytes = 128

// execute runs one committed batch.
func (h *Host) execute(o *pbft.Ordered) {
	g := &h.state
	if uint64(o.Seq) != g.seq+1 || g.partial {
		panic("host: slots out of order")
	}
	next := h.nextDue()
	g.seq, g.history = uint64(o.Seq), o.History
	g.time, g.next = max(g.time, o.Time), wire.Digest{}
	g.protocol = h.Protocol()
	t := &tracked{store: h.rows, protocol: g.protocol, present: o.Time}
	h.beginControl(t)
	changed := h.expire(t, next)
	g.bytes += t.replaced
	t.cost, t.replaced = 0, 0 // what falls due takes the room of no request
	for _, q := range o.Requests {
		g.bytes += uint64(len(q.Frame().Raw()))
		h.billed(t, q, func() { h.executeRequest(t, q) })
		if !slices.ContainsFunc(changed, func(keyspace []byte) bool { return bytes.Equal(keyspace, q.Keyspace) }) {
			changed = append(changed, q.Keyspace)
		}
	}
	changed = append(changed, h.runTask(t)...)
	h.saveUsage(t)
	h.noteDue(t, changed)
	published := h.endControl(t, o.MayEnd)
	if o.MayEnd {
		h.inputs = append(h.inputs, pbft.Ended{Seq: o.Seq, Over: !g.next.IsZero()})
	}
	g.bytes += t.replaced + t.changed
	h.serving.made += int(t.changed) + t.values
	if g.since == 0 {
		g.since = g.time
	}
	boundary := published || o.Interval || g.bytes >= uint64(h.cfg.Params.IntervalSize) || g.time-g.since >= intervalTime || !g.next.IsZero()
	if boundary {
		g.bytes, g.boundary, g.since = 0, g.seq, g.time
	}
	h.rows.EndSlot(g.seq, g.encode())
	h.tellWatchers(changed)
	if boundary || slices.Contains(h.checkpoints.signed, o.Seq) {
		h.checkpoint(boundary, false)
	}
}

// executeRequest runs one request at most once and answers its client.
func (h *Host) executeRequest(t *tracked, q *pbft.Request) {
	space := t.scope(q.Keyspace, partSessions)
	s := h.openSession(space, q, t.present)
	if t.spent() && s.verdict == verdictRun {
		s.verdict = verdictLater // this batch has cost enough
		h.inputs = append(h.inputs, pbft.Postponed{Request: q})
	}
	switch s.verdict {
	case verdictRun:
	case verdictDone: // executed before, this number or this very request: skipped
		return
	case verdictLater:
		h.reply(q, pbft.Reply{Status: pbft.Refused})
		return
	default:
		if s.fresh && s.status == pbft.Expired {
			shut(space, q, t.present) // a later batch may have an earlier time
		}
		h.reply(q, pbft.Reply{Status: s.status, Seq: pbft.Seq(h.state.seq)})
		return
	}
	rows := t.metered(q.Keyspace)
	call := h.orderedCall(t, q)
	var w wire.Writer
	left, first := pbft.MaxResult-4*q.Count, true
	cost, replaced := t.cost, t.replaced // what stands before it in the batch cuts no request short
	q.Each(func(op []byte) {
		if !first && (t.cost-cost > maxCost || t.replaced-replaced > maxReplaced || len(w.B) > maxAnswers) {
			pbft.EncodeLeftOut(&w)
			return
		}
		first = false
		call.Op = op
		var result []byte
		var status pbft.ReplyStatus
		if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
			result = h.executeCluster(t, q.Client, op)
		} else if result, status = executeLimited(h.o.Machine, rows, call); status != pbft.Done {
			pbft.EncodeRejected(&w, status)
			return
		} else {
			h.orderedOps++
		}
		if len(result) > left {
			result = nil // too large: an empty result says so
		}
		left -= len(result)
		pbft.EncodeResults(&w, result)
	})
	result := pbft.Reply{Status: pbft.Done, Seq: pbft.Seq(h.state.seq), Digest: pbft.ResultDigest(w.B), Result: w.B}
	s.save(space, q, &result, h.state.time, t.present)
	result.Full = h.designated(q) == h.self || len(result.Result) <= pbft.ShortResult
	if !result.Full {
		result.Result = nil
	}
	h.reply(q, result)
}

// designated is the replica that sends a request's result if it is long; the others
// send its digest.
func (h *Host) designated(q *pbft.Request) int {
	return pbft.Designated(q.Session, q.Number, len(h.cfg.Members))
}

// reply answers the client of q.
func (h *Host) reply(q *pbft.Request, p pbft.Reply) {
	if h.rows.Err() != nil || h.replica == nil { // made from rows that could not be read (D6), or long ago
		return
	}
	if h.isWitness(q) {
		return
	}
	if p.Status == pbft.Denied && h.o.Founding != nil {
		p.Status = pbft.Refused // the others may be past an upgrade, and have added this client
	}
	if p.Status == pbft.Refused {
		h.explainRefusal(q)
	}
	p.Session, p.Number, p.View = q.Session, q.Number, h.replica.View()
	h.o.Outbox.ToClient(q.Client, p.Frame(h.cfg, h.self))
}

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

// tracked is the state as a batch sees it. It counts what the batch costs, which is part
// of the protocol and must not depend on where a row happens to be stored.
type tracked struct {
	store    *engine.Engine
	protocol int    // version under which the batch executes
	present  int64  // time that the batch has, which agreed time may be ahead of
	cost     int    // of what was read and written, in rows that a scan passes
	replaced uint64 // bytes of rows that were replaced
	changed  uint64 // changeBytes and the key's length, for each row written
	values   int    // bytes first written to those rows

	control *group.State // nil outside a slot, or if the group has none
	env     *group.Env
	usages  []*usage // of the keyspaces that the slot has used, ascending by hash
}

// spent reports whether the batch has cost enough.
func (t *tracked) spent() bool { return t.cost > maxCost || t.replaced > maxReplaced }

// scope gives the rows of one part of one keyspace.
func (t *tracked) scope(keyspace []byte, part byte) *scoped {
	sum := sha256.Sum256(keyspace)
	prefix := make([]byte, 0, 34)
	prefix = append(prefix, spacePartition)
	prefix = append(prefix, sum[:]...)
	return &scoped{t: t, store: t.store, prefix: append(prefix, part)}
}

// scoped is the rows under one prefix.
type scoped struct {
	t      *tracked
	store  *engine.Engine
	prefix []byte
	buffer []byte
	budget *int // if not nil, scans also draw on it and end when it is used up

	usage *usage // if not nil, it accounts for the writes
}

func (s *scoped) key(key []byte) []byte {
	s.buffer = append(append(s.buffer[:0], s.prefix...), key...)
	return s.buffer
}

func (s *scoped) Get(key []byte) ([]byte, bool) {
	value, ok := s.store.Get(s.key(key))
	s.t.cost += 1 + len(value)/64
	return value, ok
}

// Peek is Get at no cost, for package directory.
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
func (s *scoped) Protocol() int { return max(protocol.Oldest, s.t.protocol) }

// Pay implements machine.Payer.
func (s *scoped) Pay(rows int) { s.t.cost += rows }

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
		return s.charge(passCost(key, length)) && yield(key, value)
	})
}

// charge pays for a step of a scan and reports whether the scan may continue.
func (s *scoped) charge(cost int) bool {
	if s.t.cost += cost; s.budget == nil {
		return true
	}
	*s.budget -= cost
	return *s.budget >= 0
}

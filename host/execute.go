package host

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/protocol"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/wire"
)

// Row keys. The group's own record stands alone; all else under the root stands
// under the hash of its keyspace, so that a partition is one range of rows:
//
//	0 | group 8                              the group's own record
//	1 | SHA-256(keyspace) 32 | 0 | …         sessions and results (session.go)
//	1 | SHA-256(keyspace) 32 | 1 | …         the machine's rows
//	2 to 7                                   not under the root (checkpoint.go)
const (
	spaceGroup     = 0
	spacePartition = 1
	partSessions   = 0
	partMachine    = 1
)

// groupState is the group's own record: where execution stands.
type groupState struct {
	seq      uint64
	time     int64 // agreed time
	history  wire.Digest
	bytes    uint64      // of request bodies, of rows replaced and of changes, since the last boundary
	boundary uint64      // the last slot at which the order asked for a checkpoint
	since    int64       // agreed time of that, or of the first slot
	next     wire.Digest // of the configuration that ended the epoch with this slot, else zero
	protocol int         // version of the next slot; stored from version 2 on
	partial  bool        // a state is being installed: rows are of no one slot
}

// spaceKey is the key of a group's one row in a space, and the prefix of others.
func spaceKey(space byte, group uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{space}, group)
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
	w.Bool(g.partial)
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
	g.partial = r.Bool()
	if err := r.Done(); err != nil {
		return g, fmt.Errorf("%w (%w)", protocol.ErrOtherVersion, err)
	}
	return g, nil
}

func (h *Host) loadState() (err error) {
	value, ok := h.o.Store.Get(spaceKey(spaceGroup, h.cfg.Group))
	if !ok {
		if h.o.Store.Applied() != 0 {
			return errors.New("the store has data but no record of this group: it belongs to another group")
		}
		return nil
	}
	h.state, err = decodeState(value)
	return err
}

// intervalTime is the agreed time, in milliseconds, after which the next slot is a boundary:
// where little is ordered, but all the time, checkpoints would come too rarely to halve a
// time-out that a view change has doubled.
const intervalTime = 2000

// changeBytes is what a change counts for beside its key on the way to the next
// boundary, until which it is held in memory.
const changeBytes = 128

// execute runs one committed batch as one atomic step of the store.
func (h *Host) execute(o *pbft.Ordered) {
	g, group := &h.state, h.cfg.Group
	if uint64(o.Seq) != g.seq+1 || g.partial {
		panic("host: slots out of order")
	}
	next := h.nextDue()
	j := &journal{mark: h.trees.marks[len(h.trees.marks)-1], old: map[string][]byte{}}
	if g.seq == j.mark {
		j.before = g.encode()
	}
	g.seq, g.history = uint64(o.Seq), o.History
	g.time, g.next = max(g.time, o.Time), wire.Digest{}
	g.protocol = h.Protocol()
	t := &tracked{store: h.o.Store, slot: g.seq, protocol: g.protocol, present: o.Time, changes: h.trees.changes, mark: j.mark, old: j.old}
	changed := h.expire(t, next)
	g.bytes += t.replaced
	t.cost, t.replaced = 0, 0 // what falls due takes the room of no request
	for _, q := range o.Requests {
		g.bytes += uint64(len(q.Frame().Raw()))
		h.executeRequest(t, q)
		if !slices.ContainsFunc(changed, func(keyspace []byte) bool { return bytes.Equal(keyspace, q.Keyspace) }) {
			changed = append(changed, q.Keyspace)
		}
	}
	h.noteDue(t, changed)
	if o.MayEnd {
		h.inputs = append(h.inputs, pbft.Ended{Seq: o.Seq, Over: !g.next.IsZero()})
	}
	slices.Sort(t.wrote)
	j.changes = h.trees.changes.of(t.wrote)
	g.bytes += t.replaced
	for i := range j.changes {
		c := &j.changes[i]
		g.bytes += changeBytes + uint64(len(c.Key))
		h.serving.made += changeBytes + len(c.Key) + int(c.Length)
	}
	if g.since == 0 {
		g.since = g.time
	}
	j.boundary = o.Interval || g.bytes >= uint64(h.cfg.Params.IntervalSize) || g.time-g.since >= intervalTime || !g.next.IsZero()
	if j.boundary {
		g.bytes, g.boundary, g.since = 0, g.seq, g.time
	}
	raw := j.encode()
	h.o.Store.Set(slotKey(spaceJournal, group, g.seq), raw)
	h.trees.journal += j.weight(raw)
	h.o.Store.Set(spaceKey(spaceGroup, group), g.encode())
	h.o.Store.Commit(g.seq)
	h.tellWatchers(changed)
	if j.boundary || slices.Contains(h.checkpoints.signed, o.Seq) {
		h.checkpoint(j.boundary, false)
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
			shut(space, q) // a later batch may have an earlier time
		}
		h.reply(q, pbft.Reply{Status: s.status, Seq: pbft.Seq(h.state.seq)})
		return
	}
	rows := t.scope(q.Keyspace, partMachine)
	call := machine.Call{Keyspace: q.Keyspace, Principal: q.Client, Seq: h.state.seq, Time: h.state.time, Protocol: t.protocol}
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
		if bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) {
			result = h.executeCluster(rows, op)
		} else {
			result = h.o.Machine.Execute(rows, call)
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
	if h.o.Store.Err() != nil || h.replica == nil { // made from rows that could not be read (D6), or long ago
		return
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

// tracked is the store as a batch sees it: every write is noted for the trees,
// and what it replaces to go back.
type tracked struct {
	store    machine.Rows
	slot     uint64
	protocol int      // version under which the batch executes
	present  int64    // time that the batch has, which agreed time may be ahead of
	cost     int      // of what was read and written, in rows that a scan passes
	replaced uint64   // bytes of rows that were replaced
	changes  changes  // since the last boundary
	wrote    []string // keys of this batch, each once
	mark     uint64
	old      map[string][]byte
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
	store  machine.Rows
	prefix []byte
	buffer []byte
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

// length is the size of a row that was written since the last boundary. It costs what
// reading the row does: some replicas may have to.
func (s *scoped) length(key []byte) (length int, known bool) {
	c, known := s.t.changes[string(s.key(key))]
	if !known || c.deleted {
		return 0, false
	}
	s.t.cost += 1 + int(c.length)/64
	return int(c.length), true
}

func (s *scoped) Set(key, value []byte) {
	full := s.key(key)
	s.t.replace(full)
	s.t.write(full, value)
	s.store.Set(full, value)
}

func (s *scoped) Add(key, value []byte) {
	full := s.key(key)
	s.t.write(full, value)
	s.store.Add(full, value)
}

// spend pays for a row of so many bytes that is written.
func (t *tracked) spend(size int) { t.cost += writeCost + size/64 }

func (t *tracked) write(key, value []byte) {
	t.spend(len(key) + len(value))
	t.note(key, written{value: sha256.Sum256(value), length: uint64(len(value)), slot: t.slot})
}

func (t *tracked) note(key []byte, w written) {
	k := string(key)
	if c, known := t.changes[k]; !known || c.slot != t.slot {
		t.wrote = append(t.wrote, k)
	}
	t.changes[k] = w
}

func (s *scoped) Delete(key []byte) {
	full := s.key(key)
	s.t.replace(full)
	s.t.spend(len(full))
	s.t.note(full, written{deleted: true, slot: s.t.slot})
	s.store.Delete(full)
}

// passCost is what a scan costs for a row.
func passCost(key, value []byte) int { return 1 + len(key)/64 + len(value)/64 }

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
	from, to := s.bounds(lo, hi)
	s.t.cost += seekCost
	s.store.Scan(from, to, func(key, value []byte) bool {
		key = key[len(s.prefix):]
		s.t.cost += passCost(key, value)
		return yield(key, value)
	})
}

func (s *scoped) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	from, to := s.bounds(lo, hi)
	s.t.cost += seekCost
	s.store.ScanBack(from, to, func(key, value []byte) bool {
		key = key[len(s.prefix):]
		s.t.cost += passCost(key, value)
		return yield(key, value)
	})
}

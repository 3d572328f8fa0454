package host

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/wire"
)

// ErrNotMember says that this replica's key is no member's in the epoch that
// its log names: it was replaced, or is a newcomer that has to wait.
var ErrNotMember = errors.New("this node's key does not belong to a current member")

// Rows of the cluster's own keyspace, under the root:
//
//	1               the newest configuration: that in force, or the next
//	2 | key 32      epoch in which this member's key was taken out: it never comes back
//	3 | replica 2   agreed time at which its renewals of late are forgotten
const (
	rowConfiguration = 1
	rowRetired       = 2
	rowRenewals      = 3
)

// A member may renew its own key mostRenewals times at once, and once each
// renewEvery: each renewal ends an epoch, and holds the group up for a moment.
const (
	mostRenewals = 4
	renewEvery   = 3_600_000 // ms
)

// configure executes a change of members: the epoch ends with this slot, or
// the result says why not (docs/internals/protocol/membership.md).
func (h *Host) configure(rows machine.Rows, op []byte) []byte {
	c, err := placement.Open(h.cfg.Cluster, op, h.o.Verifier)
	if err == nil && !h.state.next.IsZero() {
		err = errors.New("another change was decided on at the same moment")
	}
	if err == nil {
		err = h.o.Rules.Judge(h.conf, c)
	}
	if err != nil {
		return placement.Result(err)
	}
	for i, n := range c.Next.Nodes {
		if _, was := rows.Get(append([]byte{rowRetired}, n.Key[:]...)); was {
			return placement.Result(fmt.Errorf("node %d would have a key that was a member's before; make a new one", i))
		}
	}
	if !h.o.Rules.Operator(c.By) {
		if err := h.renewed(rows, slices.Index(h.conf.Keys(), c.By)); err != nil {
			return placement.Result(err)
		}
	}
	for _, n := range h.conf.Nodes {
		if !slices.Contains(c.Next.Keys(), n.Key) {
			rows.Set(append([]byte{rowRetired}, n.Key[:]...), binary.BigEndian.AppendUint64(nil, c.Next.Epoch))
		}
	}
	raw := c.Next.Encode()
	rows.Set([]byte{rowConfiguration}, raw)
	h.state.next = sha256.Sum256(raw)
	return placement.Result(nil)
}

// renewed counts one more renewal of a member's key by itself, or says why it
// comes too soon.
func (h *Host) renewed(rows machine.Rows, id int) error {
	key, until := binary.BigEndian.AppendUint16([]byte{rowRenewals}, uint16(id)), h.state.time
	if row, ok := rows.Get(key); ok {
		until = max(until, int64(binary.BigEndian.Uint64(row)))
	}
	if until += renewEvery; until > h.state.time+mostRenewals*renewEvery {
		return fmt.Errorf("node %d has renewed its key %d times of late; it may again in %d minutes, and an operator can replace it now: tagma node replace",
			id, mostRenewals, (until-h.state.time-mostRenewals*renewEvery)/60_000+1)
	}
	rows.Set(key, binary.BigEndian.AppendUint64(nil, uint64(until)))
	return nil
}

// allowed reports whether a request's client may send it. Changes of the
// cluster prove themselves, and members may bring them too.
func (h *Host) allowed(q *pbft.Request) bool {
	return h.listed(q.Client) || bytes.Equal(q.Keyspace, pbft.ClusterKeyspace) && slices.Contains(h.cfg.Members, q.Client)
}

// epoch is one that this replica knows, and what ended the one before.
type epoch struct {
	cfg     *pbft.Config
	conf    *placement.Configuration
	closing *pbft.Closing // nil for the first
	since   uint64        // slot of the step of the store that holds the closing
}

// recordEpoch is the first byte of the log record with which an epoch begins.
const recordEpoch = 0xfe

func (e *epoch) record() []byte {
	w := wire.Writer{}
	w.U8(recordEpoch)
	w.U64(e.cfg.Group)
	e.cfg.EncodeEpoch(&w)
	e.closing.Encode(&w)
	return w.B
}

// readEpoch reads a log record; ok is false if it is none of this group's epochs.
func readEpoch(first *pbft.Config, record []byte) (e *epoch, ok bool, err error) {
	r := wire.NewReader(record)
	if r.U8() != recordEpoch || r.U64() != first.Group {
		return nil, false, nil
	}
	e = &epoch{cfg: first.DecodeEpoch(&r), closing: pbft.DecodeClosing(&r)}
	if err := r.Done(); err != nil {
		return nil, false, err
	}
	if e.conf, err = placement.Decode(e.closing.Next); err != nil {
		return nil, false, err
	}
	e.cfg.Members = e.conf.Keys()
	return e, true, nil
}

// Newest returns the configuration of the last epoch that a replica's disk
// names, and by Before those that led to it, given that of the first.
func Newest(first *pbft.Config, store Store, records [][]byte) *pbft.Config {
	newest := first
	next := func(x *pbft.Closing) {
		if conf, err := placement.Decode(x.Next); err == nil && conf.Epoch == newest.Epoch+1 {
			if cfg, err := newest.Close(x, conf.Keys(), nil); err == nil {
				newest = cfg
			}
		}
	}
	for _, x := range ReadClosings(first, store) {
		next(x)
	}
	for _, record := range records {
		if e, ok, err := readEpoch(first, record); ok && err == nil {
			next(e.closing)
		}
	}
	return newest
}

// after verifies that x ended the epoch, and returns the next.
func (e *epoch) after(x *pbft.Closing, v auth.Verifier) (*epoch, error) {
	conf, err := placement.Decode(x.Next)
	if err == nil {
		err = conf.Succeeds(e.conf)
	}
	if err != nil {
		return nil, err
	}
	cfg, err := e.cfg.Close(x, conf.Keys(), v)
	return &epoch{cfg: cfg, conf: conf, closing: x}, err
}

// load reads log and rows. With ErrRowsLost the rest of what it returns is good.
func load(o Options, rec Recovery) (*Host, []*pbft.Restore, error) {
	return loadWith(o, rec, (*pbft.Restore).Record)
}

// loadWith is load that hands the core's records to their epoch through restore.
func loadWith(o Options, rec Recovery, restore func(*pbft.Restore, []byte) error) (*Host, []*pbft.Restore, error) {
	if o.First == nil {
		o.First = &placement.Configuration{Epoch: o.Config.Epoch}
		for _, key := range o.Config.Members {
			o.First.Nodes = append(o.First.Nodes, placement.Node{Key: key})
		}
	}
	h := &Host{o: o, boot: rec.Boot, barrier: syncBarrier{log: o.Log, synced: rec.Next - 1, last: rec.Next - 1}}
	h.epochs.add(&epoch{cfg: o.Config, conf: o.First}, 0)
	h.checkpoints.jobs = &h.jobs
	h.use(h.epochs.present())
	logs, flushed, err := h.readLog(rec, restore)
	h.compared = flushed > 0
	if err != nil {
		return nil, nil, err
	}
	if err := h.loadState(); err != nil {
		return nil, nil, err
	}
	if o.Store.Applied() < flushed {
		return h, logs, fmt.Errorf("%w (rows at slot %d, log says %d)", ErrRowsLost, o.Store.Applied(), flushed)
	}
	return h, logs, nil
}

// readLog reads the log: what each epoch's core recorded, oldest first, and the
// slot up to which the rows are durable.
func (h *Host) readLog(rec Recovery, restore func(*pbft.Restore, []byte) error) (logs []*pbft.Restore, flushed uint64, err error) {
	logs = []*pbft.Restore{{Config: h.cfg}}
	err = rec.Records(func(record []byte) error {
		if p, ok := flushMark(record); ok {
			flushed = p
			return nil
		}
		if e, ok, err := readEpoch(h.o.Config, record); ok || err != nil {
			if err == nil {
				h.epochs.add(e, 0)
				logs = append(logs, &pbft.Restore{Config: e.cfg})
			}
			return err
		}
		return restore(logs[len(logs)-1], record)
	})
	return logs, flushed, err
}

// replayEnded calls execute for the slots above the rows in epochs that have ended.
func (h *Host) replayEnded(logs []*pbft.Restore, execute func(*pbft.Ordered)) {
	for i, log := range logs[:len(logs)-1] {
		h.use(h.epochs.known[i])
		g := &h.state
		if next := h.epochs.known[i+1].cfg.Base.Seq; g.partial || g.seq >= uint64(next) {
			continue
		}
		log.Repeat(pbft.Applied{Seq: pbft.Seq(g.seq), History: g.history}, execute)
		h.inputs = nil // for a core that is no more
	}
}

// repeat executes again what epochs that are over executed above the rows, and
// brings a newcomer to its first.
func (h *Host) repeat(logs []*pbft.Restore, newcomer []*pbft.Closing) error {
	h.replayEnded(logs, h.execute)
	for _, e := range h.epochs.known[1:] { // a crash may have cost the row
		h.keepClosing(e)
	}
	if e := h.epochs.present(); len(h.epochs.known) > 1 {
		for c := Newest(h.o.Config, h.o.Store, nil); c != nil; c = c.Before { // the rows may know of later ones
			if c.Epoch == e.cfg.Epoch {
				e.cfg.Before = c.Before
			}
		}
	}
	var next []*epoch
	for e := h.epochs.present(); len(newcomer) > 0; newcomer = newcomer[1:] {
		if conf, err := placement.Decode(newcomer[0].Next); err == nil && conf.Epoch <= e.cfg.Epoch {
			continue // an earlier start has logged it
		}
		after, err := e.after(newcomer[0], h.o.Verifier)
		if err != nil {
			return err
		}
		next, e = append(next, after), after
	}
	if len(next) > 0 {
		// One record, for a crash must not leave it among members of the past. It enters at
		// once: its key has never voted, and nothing can be forgotten.
		h.learn(next[len(next)-1:])
		h.epochs.enterAt = 0
		logs[len(logs)-1].Config = h.epochs.present().cfg
	}
	return nil
}

// learn takes epochs that come after the present one, and enters the last of
// them once all are durable.
func (h *Host) learn(next []*epoch) {
	for _, e := range next {
		h.keepClosing(e)
		h.epochs.add(e, h.barrier.appendOwn(e.record()))
	}
}

// keepClosing stores the closing that led to an epoch.
func (h *Host) keepClosing(e *epoch) {
	e.since = h.state.seq
	batch := h.rows.Local()
	batch.Set(closingKey(h.cfg.Group, e.cfg.Epoch-1), encodeClosing(e.closing))
	batch.Commit()
}

// closingKey is the key of the row that says what ended an epoch.
func closingKey(group, epoch uint64) []byte { return engine.SlotKey(engine.SpaceEpochs, group, epoch) }

func encodeClosing(x *pbft.Closing) []byte {
	var w wire.Writer
	x.Encode(&w)
	return w.B
}

// closed is told of a stable checkpoint that ends the epoch. Without the state
// at it the next configuration is not known here; the others will tell.
func (h *Host) closed(s *pbft.Stable) {
	if s == nil || s.Mark.IsZero() || h.epochs.enterAt != 0 || len(s.Frames()) < h.cfg.Size().Quorum() {
		return
	}
	h.epochs.closing = s
	rows := (&tracked{store: h.rows}).scope(pbft.ClusterKeyspace, partMachine)
	raw, ok := rows.Get([]byte{rowConfiguration})
	if !ok || sha256.Sum256(raw) != s.Mark {
		return
	}
	e, err := h.epochs.present().after(pbft.NewClosing(bytes.Clone(raw), s), nil)
	if err != nil {
		panic("host: a quorum ended the epoch with a configuration that cannot follow: " + err.Error())
	}
	h.learn([]*epoch{e})
}

// onEpochs follows the others into later epochs, and reports whether it did. A
// message without closings only says in which epoch its sender is.
func (h *Host) onEpochs(from Source, m *pbft.Epochs) bool {
	if len(m.Closings) == 0 {
		h.known(from.Replica, m.First)
		return true
	}
	if h.epochs.enterAt != 0 {
		return false
	}
	var next []*epoch
	e := h.epochs.present()
	for i, x := range m.Closings {
		if m.First+uint64(i) != e.cfg.Epoch {
			continue
		}
		after, err := e.after(x, h.o.Verifier)
		if err != nil {
			h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: pbft.ReasonUnproven, Peer: from.Replica, Of: pbft.KindEpochs})
			break
		}
		next, e = append(next, after), after
	}
	if len(next) > 0 {
		h.learn(next)
	} else if m.First < h.cfg.Epoch && h.notices.allow(from, h.now) {
		h.tell(from, (&pbft.Epochs{First: h.cfg.Epoch}).Frame(h.cfg))
	}
	return len(next) > 0
}

// enter starts a new core in an epoch that is durable by now, and reports
// whether it did. The old one says nothing more. A state that was installed and
// is not durable yet comes first, and so does what runs beside for one.
func (h *Host) enter() bool {
	if !h.epochs.ready(h.barrier.synced) || h.stateSync.busy() {
		return false
	}
	h.epochs.enterAt, h.epochs.closing, h.inputs = 0, nil, nil
	h.barrier.reset()
	h.stateSync.end()
	restore := &pbft.Restore{Config: h.epochs.present().cfg}
	if !h.begins(restore, true) {
		h.leave()
		return true
	}
	h.settle()
	h.step(pbft.Clock{Now: h.now, Wall: h.wall})
	if h.state.seq == uint64(h.cfg.Base.Seq) && !h.state.partial {
		h.checkpoint(false, false)
		h.drain()
	}
	return true
}

// begins makes the core of the present epoch, and reports whether this replica
// is a member.
func (h *Host) begins(restore *pbft.Restore, clean bool) bool {
	last := h.cfg
	h.use(h.epochs.present())
	h.certifyBase()
	if h.o.Epoch != nil {
		h.o.Epoch(h.cfg, h.conf)
	}
	if h.self = slices.Index(h.cfg.Members, h.o.Signer.Public()); h.self < 0 {
		return false
	}
	if h.bye != nil { // it has a seat again
		h.bye, h.halt = nil, pbft.ReasonNone
	}
	book := pbft.NewBook(h.cfg)
	if h.book != nil {
		book.Keep(h.book, func(id int) bool { return h.cfg.Stays(last, id) })
	}
	h.opener, h.book = pbft.NewOpener(h.cfg, h.o.Verifier), book
	if base := h.cfg.Base.Seq; base > h.checkpoints.stable {
		h.checkpoints.stable, h.checkpoints.stableAt = base, h.barrier.synced
	}
	g := &h.state
	applied := pbft.Applied{Seq: pbft.Seq(g.seq), Time: g.time, History: g.history, Partial: g.partial, Over: h.over()}
	core := pbft.Options{Config: h.cfg, Self: h.self, Signer: h.o.Signer, Judge: h, Counter: h.boot, Archive: h.o.Archive, VoteHistory: h.o.Founding != nil}
	h.replica = restore.Replica(core, applied, clean, &h.eff)
	h.apply()
	h.checkpoints.repeated = len(h.checkpoints.points)
	h.drain()
	return true
}

// use makes an epoch that in which what is executed is judged.
func (h *Host) use(e *epoch) { h.cfg, h.conf = e.cfg, e.conf }

// over reports whether the last executed slot was the last of the epoch.
func (h *Host) over() bool { return !h.state.next.IsZero() && h.state.seq != uint64(h.cfg.Base.Seq) }

// Bounds of answers to those of other epochs.
const (
	tellEvery = 10  // ticks between two answers to one replica
	tellSize  = 256 // closings in one answer,
	// and about how many bytes of them: members choose what their addresses and
	// zones take in each, and a frame has a bound.
	tellBytes = 1 << 20
	// A client may ask in each tick, and asks for the rest soon after it has followed so far.
	tellClient = 64 << 10
)

// elsewhere answers whoever speaks of an older epoch with what ended it, and
// asks who speaks of a later one.
func (h *Host) elsewhere(from Source, f *wire.Frame) {
	if f.Cluster != h.cfg.Cluster || f.Group != h.cfg.Group || f.Epoch == h.cfg.Epoch || pbft.Kind(f.Kind) == pbft.KindEpochs {
		return
	}
	later := f.Epoch > h.cfg.Epoch
	if later && from.Replica == pbft.FromClient || !h.notices.allow(from, h.now) {
		return
	}
	if later {
		h.step(pbft.LinkUp{Peer: from.Replica}) // its answer tells what ended this one
		return
	}
	size := tellBytes
	if from.Replica == pbft.FromClient {
		size = tellClient
	}
	m := &pbft.Epochs{First: f.Epoch, Closings: h.closings(f.Epoch, tellSize, size)}
	if len(m.Closings) == 0 {
		return
	}
	h.tell(from, m.Frame(h.cfg))
}

// closings are what ended the epochs from one on: at most so many, and none
// after those that take so many bytes.
func (h *Host) closings(first uint64, most, size int) (list []*pbft.Closing) {
	return readClosings(h.o.Store, h.cfg.Group, first, h.cfg.Epoch, most, size)
}

func readClosings(store Store, group, first, end uint64, most, size int) (list []*pbft.Closing) {
	store.Scan(closingKey(group, first), closingKey(group, end), func(key, value []byte) bool {
		if binary.BigEndian.Uint64(key[9:]) != first+uint64(len(list)) || len(list) == most || size <= 0 {
			return false
		}
		size -= len(value)
		r := wire.NewReader(bytes.Clone(value))
		list = append(list, pbft.DecodeClosing(&r))
		return true
	})
	return list
}

const everything = int(^uint(0) >> 1)

// ReadClosings returns what the rows of a replica say ended the epochs since the first.
// Nothing of it is verified.
func ReadClosings(first *pbft.Config, store Store) []*pbft.Closing {
	return readClosings(store, first.Group, first.Epoch, 1<<62, everything, everything)
}

// KeepClosings adds to the rows what they lack of what ended the epochs since the first, as
// it was noted beside them: rows that were lost are fetched without it, and the log has only
// the last.
func KeepClosings(first *pbft.Config, store Store, chain []*pbft.Closing) {
	for i, x := range chain {
		key := closingKey(first.Group, first.Epoch+uint64(i))
		if _, ok := store.Get(key); !ok {
			store.Set(key, encodeClosing(x))
		}
	}
}

// Closings are what ended the epochs before the present one, for a newcomer.
func (h *Host) Closings() []*pbft.Closing {
	return h.closings(h.o.Config.Epoch, everything, everything)
}

// Epoch is the epoch in which this replica takes part, and its members.
func (h *Host) Epoch() (uint64, *placement.Configuration) { return h.cfg.Epoch, h.conf }

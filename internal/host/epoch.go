package host

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
)

// ErrNotMember says that this replica's key is no member's in the epoch that
// its log names: it was replaced, or is a newcomer that has to wait.
var ErrNotMember = errors.New("this node's key does not belong to a current member")

// epoch is one that this replica knows, and what ended the one before.
type epoch struct {
	cfg     *message.Config
	conf    *placement.Configuration
	closing *message.Closing // nil for the first
	since   uint64           // slot of the step of the store that holds the closing
}

// forExecution returns the epoch as an exec.Executor takes it.
func (e *epoch) forExecution() directory.Epoch {
	return directory.Epoch{Config: e.cfg, Members: e.conf}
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
func readEpoch(first *message.Config, record []byte) (e *epoch, ok bool, err error) {
	r := wire.NewReader(record)
	if r.U8() != recordEpoch || r.U64() != first.Group {
		return nil, false, nil
	}
	e = &epoch{cfg: first.DecodeEpoch(&r), closing: message.DecodeClosing(&r)}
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
func Newest(first *message.Config, store Store, records [][]byte) *message.Config {
	newest := first
	next := func(x *message.Closing) {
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
func (e *epoch) after(x *message.Closing, v auth.Verifier) (*epoch, error) {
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

// repeat executes again what epochs that are over executed above the rows, and
// brings a newcomer to its first.
func (h *Host) repeat(logs []*pbft.Restore, newcomer []*message.Closing) error {
	h.epochs.replayEnded(logs, h.state, h.exec, h.execute)
	h.inputs = nil // for cores that are no more
	h.epochs.relink(h.state)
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
		e.keepClosing(h.state)
		h.epochs.add(e, h.barrier.appendOwn(e.record()))
	}
}

// keepClosing stores the closing that led to an epoch.
func (e *epoch) keepClosing(s *localState) {
	e.since = s.Seq
	batch := s.Rows.Local()
	batch.Set(closingKey(s.group, e.cfg.Epoch-1), encodeClosing(e.closing))
	batch.Commit()
}

// closingKey is the key of the row that says what ended an epoch.
func closingKey(group, epoch uint64) []byte { return engine.SlotKey(engine.SpaceEpochs, group, epoch) }

func encodeClosing(x *message.Closing) []byte {
	var w wire.Writer
	x.Encode(&w)
	return w.B
}

// closed is told of a stable checkpoint that ends the epoch. Without the state
// at it the next configuration is not known here; the others will tell.
func (h *Host) closed(s *message.Stable) {
	if s == nil || s.Mark.IsZero() || h.epochs.enterAt != 0 || len(s.Frames()) < h.cfg.Size().Quorum() {
		return
	}
	h.epochs.closing = s
	raw, ok := h.exec.Configuration()
	if !ok || sha256.Sum256(raw) != s.Mark {
		return
	}
	e, err := h.epochs.present().after(message.NewClosing(bytes.Clone(raw), s), nil)
	if err != nil {
		panic("host: a quorum ended the epoch with a configuration that cannot follow: " + err.Error())
	}
	h.learn([]*epoch{e})
}

// onEpochs follows the others into later epochs, and reports whether it did. A
// message without closings only says in which epoch its sender is.
func (h *Host) onEpochs(from Source, m *message.Epochs) bool {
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
			h.event(pbft.Event{Kind: pbft.EventIgnored, Reason: message.ReasonUnproven, Peer: from.Replica, Of: message.KindEpochs})
			break
		}
		next, e = append(next, after), after
	}
	if len(next) > 0 {
		h.learn(next)
	} else if m.First < h.cfg.Epoch && h.notices.allow(from, h.now) {
		h.tell(from, (&message.Epochs{First: h.cfg.Epoch}).Frame(h.cfg))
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
	h.subscriptions.endEpoch(h.epochs.present().cfg)
	h.barrier.reset()
	h.stateSync.end()
	restore := &pbft.Restore{Config: h.epochs.present().cfg}
	if !h.begins(restore, true) {
		h.leave()
		return true
	}
	h.state.settle(h.barrier.synced)
	h.step(pbft.Clock{Now: h.now, Wall: h.wall})
	if h.state.Seq == uint64(h.cfg.Base.Seq) && !h.state.Partial {
		h.sign(false)
		h.drain()
	}
	return true
}

// begins makes the core of the present epoch, and reports whether this replica
// is a member.
func (h *Host) begins(restore *pbft.Restore, clean bool) bool {
	last, present := h.cfg, h.epochs.present()
	h.cfg = present.cfg
	h.exec.Enter(present.forExecution())
	h.certifyBase()
	if h.o.Epoch != nil {
		h.o.Epoch(h.cfg, present.conf)
	}
	if h.self = slices.Index(h.cfg.Members, h.o.Signer.Public()); h.self < 0 {
		return false
	}
	if h.retired { // it has a seat again
		h.retired, h.halt = false, message.ReasonNone
	}
	book := message.NewBook(h.cfg)
	if h.book != nil {
		book.Keep(h.book, func(id int) bool { return h.cfg.Stays(last, id) })
	}
	h.opener, h.book, h.proven = message.NewOpener(h.cfg, h.o.Verifier), book, proven{}
	if base := h.cfg.Base.Seq; base > h.state.checkpoints.stable {
		h.state.checkpoints.stable, h.state.checkpoints.stableAt = base, h.barrier.synced
	}
	g := h.state
	applied := pbft.Applied{Seq: message.Seq(g.Seq), Time: g.Time, History: g.History, Partial: g.Partial, Over: h.exec.Over()}
	core := pbft.Options{Config: h.cfg, Self: h.self, Signer: h.o.Signer, Judge: pacedJudge{h, &h.backlog}, Counter: h.boot, Archive: h.o.Archive, VoteHistory: h.o.Founding != nil}
	h.replica = restore.Replica(core, applied, clean, &h.eff)
	h.limitArchive()
	h.apply()
	h.state.checkpoints.repeated = len(h.state.checkpoints.points)
	h.drain()
	return true
}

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
	if f.Cluster != h.cfg.Cluster || f.Group != h.cfg.Group || f.Epoch == h.cfg.Epoch || message.Kind(f.Kind) == message.KindEpochs {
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
	m := &message.Epochs{First: f.Epoch, Closings: h.closings(f.Epoch, tellSize, size)}
	if len(m.Closings) == 0 {
		return
	}
	answer := m.Frame(h.cfg)
	h.notices.charge(from, len(answer.Raw()))
	h.tell(from, answer)
}

// closings are what ended the epochs from one on: at most so many, and none
// after those that take so many bytes.
func (h *Host) closings(first uint64, most, size int) (list []*message.Closing) {
	return readClosings(h.state.store, h.cfg.Group, first, h.cfg.Epoch, most, size)
}

func readClosings(store Store, group, first, end uint64, most, size int) (list []*message.Closing) {
	store.Scan(closingKey(group, first), closingKey(group, end), func(key, value []byte) bool {
		if binary.BigEndian.Uint64(key[9:]) != first+uint64(len(list)) || len(list) == most || size <= 0 {
			return false
		}
		size -= len(value)
		r := wire.NewReader(bytes.Clone(value))
		list = append(list, message.DecodeClosing(&r))
		return true
	})
	return list
}

const everything = int(^uint(0) >> 1)

// ReadClosings returns what the rows of a replica say ended the epochs since the first.
// Nothing of it is verified.
func ReadClosings(first *message.Config, store Store) []*message.Closing {
	return readClosings(store, first.Group, first.Epoch, 1<<62, everything, everything)
}

// KeepClosings adds to the rows what they lack of what ended the epochs since the first, as
// it was noted beside them: rows that were lost are fetched without it, and the log has only
// the last.
func KeepClosings(first *message.Config, store Store, chain []*message.Closing) {
	for i, x := range chain {
		key := closingKey(first.Group, first.Epoch+uint64(i))
		if _, ok := store.Get(key); !ok {
			store.Set(key, encodeClosing(x))
		}
	}
}

// Closings are what ended the epochs before the present one, for a newcomer.
func (h *Host) Closings() []*message.Closing {
	return h.closings(h.o.Config.Epoch, everything, everything)
}

// Epoch is the epoch in which this replica takes part, and its members.
func (h *Host) Epoch() (uint64, *placement.Configuration) { return h.cfg.Epoch, h.exec.Epoch().Members }

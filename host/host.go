package host

import (
	"errors"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/wire"
)

// Log is the node's log as one host sees it. Others may append to it too.
type Log interface {
	// Append buffers a record and returns its position; positions rise. The
	// record is durable once the driver reports a Synced position as high.
	Append(record []byte) (position uint64)
}

// Outbox takes what leaves. Neither call blocks; both may drop.
type Outbox interface {
	ToReplica(id int, f *wire.Frame)
	ToClient(key auth.PublicKey, f *wire.Frame)
}

// Store is the durable rows of a node. Writes reach it when a checkpoint becomes stable.
// A *storage.PebbleRows keeps the Merkle trees in files and is written in the background;
// any other Store keeps them in rows and is written only during calls of the Host.
type Store interface {
	machine.Rows
	// Commit makes the writes since the last Commit one atomic step and
	// records applied in the same step. It does not sync.
	Commit(applied uint64)
	// Applied is the last committed step's number, 0 in an empty store.
	Applied() uint64
	// Err is the first error of the disk; the driver ends the process.
	Err() error
	// Snapshot is the state of the last Commit, for use beside the Store.
	Snapshot() machine.Snapshot
	// Peek is Get as of the last Commit; it may run beside the Store.
	Peek(key []byte) (value []byte, ok bool)
}

// Options of a Host.
type Options struct {
	Config   *pbft.Config             // of the first epoch
	First    *placement.Configuration // whose members are those of Config; nil: their addresses do not matter
	Rules    placement.Rules          // of later epochs
	Signer   auth.Signer              // who this replica is
	Verifier auth.Verifier
	Machine  machine.Machine
	Store    Store
	Log      Log
	Outbox   Outbox
	Allowed  func(auth.PublicKey) bool // clients that may send requests
	Event    func(pbft.Event)          // told every event; may be nil
	// Epoch is told of the present epoch before anything is sent in it: Outbox
	// and Source count replicas as it does. It may be nil.
	Epoch    func(*pbft.Config, *placement.Configuration)
	Sessions SessionLimits
	// Beside runs work on trees on another goroutine, one after the other in
	// the order given; after each the driver calls Ran in a round. Nil: at once.
	Beside func(run func())
	// InTurn puts off, for a moment, work beside that all replicas would do at once.
	// Nil: they do.
	InTurn func(run func()) func()
	// Journal is how many bytes of changes wait in memory for a stable checkpoint; further
	// values wait in the Store. The row caches take up to 3/8 as much again. 0: 128 MiB.
	Journal int
	// Migrate is called before a Store gets the current layout, which the previous release
	// cannot read, with the bytes of disk space that converting it needs: 0 if it is empty. An
	// error stops the conversion. Both Migrate and progress may be nil.
	Migrate func(need uint64) (progress func(done, total uint64), err error)
	// Archive is how many executed slots are kept for replicas that lag; 0: 16 L.
	Archive  pbft.Seq
	Evidence []*pbft.Evidence // recorded before, oldest first, and verified; what finds no room is forgotten
	// Record is told every new item of evidence, and which items made room for
	// it. It must not block; may be nil.
	Record func(e *pbft.Evidence, dropped []wire.Digest)
	// Protocol is the protocol version with which the cluster was founded; 0 means 1.
	Protocol int
	// Founding gives the group a policy and a directory once it runs protocol 2. They
	// then take the place of Allowed and Rules. Package node sets it; it may be nil.
	Founding *directory.Founding
	// Query answers an unordered read of the cluster keyspace, or returns nil if
	// it does not know the operation. It may be nil.
	Query func(op []byte) []byte
}

// Host is one replica of one group. It is not safe for concurrent use.
type Host struct {
	o       Options
	cfg     *pbft.Config             // of the present epoch
	conf    *placement.Configuration // likewise
	self    int                      // in it
	replica *pbft.Replica
	opener  *pbft.Opener
	book    *pbft.Book
	eff     pbft.Effects
	inputs  []pbft.Input // made while effects are applied, at most a few
	state   groupState
	halt    pbft.Reason
	full    bool // the disk is

	emptyDrops int // admitted since full changed; see maxEmptyDrops
	now        pbft.Ticks
	wall       int64
	boot       uint64
	compared   bool // the log names a state of this key's own that was durable

	orderedOps, readOps uint64 // see Operations

	control     controlState
	barrier     syncBarrier
	epochs      epochChain
	notices     noticeLimiter
	bye         *farewell // nil: this replica is a member
	jobs        background
	rows        *engine.Engine
	flushFrom   uint64 // the log waits for a flush of this slot or a later one; 0: it does not
	stopping    bool
	parked      uint64 // the last slot that a clean stop has copied to the Store
	checkpoints checkpointer
	serving     serving
	proofs      proofQueue
	stateSync   stateSync
	defrag      defragmenter

	shown     map[auth.PublicKey]int // bytes of reports since shownAt, by client
	shownAt   pbft.Ticks
	watchers  []watcher // by arrival, at most pbft.MaxWatches
	readsLeft int       // what reads may still cost in this round
	due       int64     // see Due, as of the slot before dueAfter
	dueAfter  uint64
	looked    struct { // by look
		request *pbft.Request
		seq     uint64
		session *session
	}

	minViewTimeout pbft.Ticks
	sharedCopies   *flow.Copies // see copies
}

// Recovery is what the driver read before it opens a Host.
type Recovery struct {
	Records func(yield func(record []byte) error) error // replays the log, oldest first
	Clean   bool                                        // the log ends with a clean stop, or holds only its genesis record
	Boot    uint64                                      // number of this start, never 0
	Next    uint64                                      // position that the next Append gets
	Epochs  []*pbft.Closing                             // for a newcomer: what ended the epochs before its first; the rows have them (KeepClosings)
}

// Errors of Open.
var ErrRowsLost = errors.New("the store is older than the WAL requires, and there is no other replica to fetch the state from")

// Open restores a host from its log and rows. It may append to the log and
// send; the first sync that the driver makes covers it.
func Open(o Options, rec Recovery) (*Host, error) {
	h, logs, err := load(o, rec)
	if errors.Is(err, ErrRowsLost) && len(h.epochs.present().cfg.Members) > 1 {
		h.lost()
	} else if err != nil {
		return nil, err
	}
	if len(rec.Epochs) > 0 && !h.compared && h.o.Store.Applied() > 0 { // its rows are compared with what the others certify
		h.state = groupState{}
		h.lost()
	}
	h.checkpoints.stable, h.checkpoints.signed = logs[len(logs)-1].Kept()
	if err := h.openRows(h.checkpoints.stable); err != nil {
		return nil, err
	}
	defer h.rows.EndReads()
	defer func() { h.jobs.start = o.Beside }() // the replay waits for its jobs, which bounds its memory
	h.settle()
	if h.state.seq > 0 && !h.state.partial {
		h.checkpoint(false, true)
	}
	if err := h.repeat(logs, rec.Epochs); err != nil {
		return nil, err
	}
	if !h.begins(logs[len(logs)-1], rec.Clean) {
		if len(h.epochs.known) == 1 {
			h.Close()
			return nil, ErrNotMember
		}
		h.checkpoints.repeated = len(h.checkpoints.points)
		h.leave()
		return h, h.Err()
	}
	for _, e := range o.Evidence {
		h.book.Add(e)
	}
	h.checkpoints.signed = nil
	h.rows.DropParked()
	return h, h.Err()
}

// Begin opens a round.
func (h *Host) Begin(now pbft.Ticks, wall int64) {
	h.now, h.wall = now, wall
	h.readsLeft = maxReadCost
	if s := h.controlled(); s != nil && h.replica != nil {
		h.replica.SetViewTimeout(max(pbft.Ticks(s.Policy.Settings.ViewTimeout/10), h.minViewTimeout))
		if h.Protocol() >= protocol.V3 {
			h.replica.EnableAnnouncements()
		}
	}
	h.step(pbft.Clock{Now: now, Wall: wall})
	h.tellAll()
	h.serve()
	h.serveProofs()
	h.advanceTransfer()
	h.advanceDefrag()
	h.drain()
}

// End closes a round: what came in it is proposed.
func (h *Host) End() {
	h.step(pbft.Flush{})
	h.rows.EndReads()
}

// LinkUp says that a link to another replica was made or has drained.
func (h *Host) LinkUp(peer int) { h.step(pbft.LinkUp{Peer: peer}) }

// DiskStall says that a sync takes too long.
func (h *Host) DiskStall() { h.step(pbft.DiskStall{}) }

// Stop asks for a clean stop; afterwards a sync and a last round of sends are due.
func (h *Host) Stop() {
	h.step(pbft.Stop{})
	h.stopping = true
	h.park()
}

// park gives the Store a copy of the slots that only the log holds, during a clean stop.
func (h *Host) park() {
	if h.stopping && h.parked != h.state.seq {
		h.parked = h.state.seq
		h.rows.Park(h.state.seq, h.state.encode())
	}
}

// NeedsSync reports whether something waits for the log, and forgets it: the
// driver starts a sync that covers all appended so far.
func (h *Host) NeedsSync() bool {
	need := h.barrier.needSync
	h.barrier.needSync = false
	return need
}

// Synced says that the log is durable up to a position.
func (h *Host) Synced(position uint64) {
	if position <= h.barrier.synced {
		return
	}
	h.barrier.synced = position
	if h.enter() {
		return
	}
	h.barrier.release(h.sendAll)
	h.settle()
	h.step(pbft.Synced{Records: h.barrier.durable})
	h.park()
	h.installed(position)
	h.enter()
}

// Halted is the reason for which the replica stopped for good, or ReasonNone.
func (h *Host) Halted() pbft.Reason { return h.halt }

// Report is where the replica stands and what evidence it holds.
func (h *Host) Report() *pbft.Report { return h.report(&pbft.Probe{}) }

// Err is the first error of the state; the driver ends the process.
func (h *Host) Err() error { return errors.Join(h.jobs.err, h.rows.Err()) }

// Close lets go of the store. Nothing runs beside any more.
func (h *Host) Close() {
	if t := h.stateSync.transfer; t != nil && t.into != nil {
		t.into.Close()
	}
	if h.rows != nil { // else it was never opened
		h.rows.EndReads()
	}
	h.checkpoints.releaseAll()
}

// Stable is the newest stable checkpoint's slot.
func (h *Host) Stable() pbft.Seq { return h.checkpoints.stable }

// step runs the core on one input and on all that follow from it here.
func (h *Host) step(in pbft.Input) {
	if h.replica == nil {
		return
	}
	h.replica.Step(in, &h.eff)
	h.apply()
	h.drain()
}

func (h *Host) drain() {
	if h.replica == nil {
		h.inputs = nil
	}
	for len(h.inputs) > 0 {
		in := h.inputs[0]
		h.inputs = h.inputs[1:]
		h.replica.Step(in, &h.eff)
		h.apply()
	}
	h.inputs = nil
}

// apply carries out effects: persist, send, execute.
func (h *Host) apply() {
	e := &h.eff
	h.sendAll(e.Eager)
	h.sendAll(h.barrier.persist(e))
	for i := range e.Execute {
		h.execute(&e.Execute[i])
	}
	for range e.Roots {
		h.checkpoint(false, false)
	}
	for _, r := range e.Refused {
		h.reply(r.Request, pbft.Reply{Status: r.Status})
	}
	for i := range e.Reads {
		h.answerRead(&e.Reads[i])
	}
	for _, x := range e.Accused {
		h.accuse(x)
	}
	if e.Stable != nil {
		h.checkpoints.stable, h.checkpoints.stableAt = e.Stable.Seq, h.barrier.last
		if uint64(e.Stable.Seq) >= h.state.seq { // idle or behind: no other sync may come to settle it
			h.barrier.needSync = true
		}
		h.checkpoints.retire(h.now)
		if len(e.Stable.Frames()) >= h.cfg.Size().Quorum() {
			h.checkpoints.certificate = e.Stable
			h.control.changes++
		}
		h.closed(e.Stable)
		h.settle()
	}
	if e.Transfer != nil {
		h.stateSync.wanted = e.Transfer
	}
	for _, ev := range e.Events {
		h.event(ev)
	}
	if e.Halt != pbft.ReasonNone && h.halt == pbft.ReasonNone {
		h.halt = e.Halt
	}
	wake := e.Wake
	e.Reset()
	e.Wake = wake
}

func (h *Host) sendAll(sends []pbft.Send) {
	for _, s := range sends {
		if s.To != pbft.ToAll {
			h.o.Outbox.ToReplica(s.To, s.Frame)
			continue
		}
		for id := range h.cfg.Members {
			if id != h.self {
				h.o.Outbox.ToReplica(id, s.Frame)
			}
		}
	}
}

func (h *Host) event(e pbft.Event) {
	if h.o.Event != nil {
		h.o.Event(e)
	}
}

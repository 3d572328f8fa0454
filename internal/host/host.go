package host

import (
	"cmp"
	"errors"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/host/reads"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/machine"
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
	Config   *message.Config          // of the first epoch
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
	Epoch    func(*message.Config, *placement.Configuration)
	Sessions SessionLimits
	// Beside runs work on trees on another goroutine, one after the other in
	// the order given; after each the driver calls Ran in a round. Nil: at once.
	Beside func(run func())
	// InTurn puts off, for a moment, work beside that all replicas would do at once.
	// Nil: they do.
	InTurn func(run func()) func()
	// Journal is how many bytes of changes wait in memory for a stable checkpoint; further
	// values wait in the Store. The row caches take up to 7/8 as much again, and executed
	// requests as much again; see pbft.Replica.LimitArchive. 0: 128 MiB.
	Journal int
	// Migrate is called before a Store gets the current layout, which the previous release
	// cannot read, with the bytes of disk space that converting it needs: 0 if it is empty. An
	// error stops the conversion. Both Migrate and progress may be nil.
	Migrate func(need uint64) (progress func(done, total uint64), err error)
	// Archive is how many executed slots are kept for replicas that lag; 0: 16 L.
	Archive  message.Seq
	Evidence []*message.Evidence // recorded before, oldest first, and verified; what finds no room is forgotten
	// Record is told every new item of evidence, and which items made room for
	// it. It must not block; may be nil.
	Record func(e *message.Evidence, dropped []wire.Digest)
	// Protocol is the protocol version with which the cluster was founded; 0 means 1.
	Protocol int
	// Founding gives the group a policy and a directory once it runs protocol 2. They
	// then take the place of Allowed and Rules. Package node sets it; it may be nil.
	Founding *directory.Founding
	// Query answers an unordered read of the cluster keyspace, or returns nil if
	// it does not know the operation. It may be nil.
	Query func(op []byte) []byte
	// Tentative lets the replica answer before a batch commits. Machine must then keep the
	// promise of machine.Stateless. The replicas of a group may differ in this.
	Tentative bool
	// Audit is told what the replica executes, reads and refuses. Package node sets it; it may be nil.
	Audit trail.Sink
	// Changes lets clients subscribe to the changes of kv.Machine, and make indexed reads of it. Package node sets it; it may be nil.
	Changes changes.Source
	// AcceptRollback lets a replica help a group whose states differ to serve again although its versions cannot jump.
	AcceptRollback bool
}

// Host is one replica of one group. It is not safe for concurrent use.
type Host struct {
	endpoint
	o       Options
	replica *pbft.Replica // nil while Open repeats earlier epochs, and once retired
	opener  *message.Opener
	book    *message.Book
	proven  proven
	eff     pbft.Effects
	inputs  []pbft.Input // made while effects are applied, at most a few
	halt    message.Reason
	full    bool // the disk is

	unsupported error // see lacksMachine

	emptyDrops  int // admitted since full changed; see maxEmptyDrops
	withdrawals int // likewise; see maxWithdrawals
	outcomes    outcomeLimiter
	wall        int64
	boot        uint64

	state     *localState
	exec      *exec.Executor
	reader    *reads.Server
	local     *local.Policy
	ahead     local.ReadAhead
	barrier   syncBarrier
	epochs    epochChain
	notices   noticeLimiter
	bye       farewell // once retired
	flushFrom uint64   // the log waits for a flush of this slot or a later one; 0: it does not
	stopping  bool
	parked    uint64 // the last slot that a clean stop has copied to the Store
	serving   serving
	prover    prover
	watchers  watchers
	stateSync stateSync
	defrag    defragmenter
	deferral  deferral
	fast      fastPath
	backlog   backlog

	subscriptions *subscriptions
	reads         indexedReads
	cold          coldReads

	shown   map[auth.PublicKey]int // bytes of reports since shownAt, by client
	shownAt message.Ticks

	seesLosses func(auth.PublicKey) bool // see Plane.NameLossesTo; may be nil

	minViewTimeout message.Ticks
	roundTrip      message.Ticks
	shares         pbft.Shares
	renews         func(*message.Request) bool // local.Renews, which Begin would otherwise allocate in each round
}

// SessionLimits bound what one client can make every replica keep. They are
// the same at every replica: they decide results.
type SessionLimits struct {
	Expiry  int64  // E: milliseconds without use after which a session is over
	Window  uint64 // numbers above acked that may execute
	Records int    // session records of one client in one keyspace, before protocol 6
	Cached  uint64 // bytes of results kept of one session
	Bytes   uint64 // from protocol 6 on, for all sessions of one client in one keyspace; 0: the default
}

// DefaultSessions are the limits of docs/reference/configuration-and-limits.md.
func DefaultSessions() SessionLimits {
	return SessionLimits{Expiry: 3_600_000, Window: 64, Records: 256, Cached: 4 << 20, Bytes: exec.DefaultSessionBytes}
}

// Recovery is what the driver read before it opens a Host.
type Recovery struct {
	Records func(yield func(record []byte) error) error // replays the log, oldest first
	Clean   bool                                        // the log ends with a clean stop, or holds only its genesis record
	Boot    uint64                                      // number of this start, never 0
	Next    uint64                                      // position that the next Append gets
	Epochs  []*message.Closing                          // for a newcomer: what ended the epochs before its first; the rows have them (KeepClosings)
}

// Errors of Open.
var ErrRowsLost = errors.New("the store is older than the WAL requires, and there is no other replica to fetch the state from")

// Open restores a host from its log and rows. It may append to the log and
// send; the first sync that the driver makes covers it.
func Open(o Options, rec Recovery) (*Host, error) {
	disk, err := load(o, rec, (*pbft.Restore).Record)
	lost := errors.Is(err, ErrRowsLost) && len(disk.epochs.present().cfg.Members) > 1
	if err != nil && !lost {
		return nil, err
	}
	h, logs := newHost(o, rec, disk), disk.logs
	h.state.checkpoints.stable, h.state.checkpoints.signed = logs[len(logs)-1].Kept()
	salvaged := h.state.damaged
	if err := h.openState(rec, disk, lost); err != nil {
		return nil, err
	}
	defer h.state.Rows.EndReads()
	defer h.state.runBeside(&o) // the replay waits for its jobs, which bounds its memory
	h.state.settle(h.barrier.synced)
	if h.state.Seq > 0 && !h.state.Partial {
		h.state.checkpoint(false)
	}
	if err := h.repeat(logs, rec.Epochs); err != nil {
		return nil, err
	}
	if h.lacksMachine() {
		return h, h.Err()
	}
	if !h.begins(logs[len(logs)-1], rec.Clean) {
		if len(h.epochs.known) == 1 {
			h.Close()
			return nil, ErrNotMember
		}
		h.state.checkpoints.repeated = len(h.state.checkpoints.points)
		h.leave()
		return h, h.Err()
	}
	if emptied := salvaged && !h.state.damaged; emptied {
		// Peers repair their stores from what this one has saved, and it may have held the only
		// copy of a row. A replica that is behind reaches no checkpoint that would save it again.
		h.state.quiesce()
	}
	for _, e := range o.Evidence {
		h.book.Add(e)
		if e.Frames[0].Epoch == h.cfg.Epoch {
			h.proven.add(e)
		}
	}
	h.state.checkpoints.signed = nil
	h.state.Rows.DropParked()
	return h, h.Err()
}

// openState opens the rows. lost says that the log does not continue from them.
func (h *Host) openState(rec Recovery, disk *onDisk, lost bool) error {
	o := &h.o
	if h.state.damaged {
		return h.openDamaged(rec, disk.flushed)
	}
	if lost {
		disk.state.lost()
	}
	if len(rec.Epochs) > 0 && !disk.compared && o.Store.Applied() > 0 { // its rows are compared with what the others certify
		h.state.Record = exec.Record{}
		h.state.lost()
	}
	return h.state.open(o, h.state.checkpoints.stable)
}

// Begin opens a round.
func (h *Host) Begin(now message.Ticks, wall int64) {
	h.now, h.wall = now, wall
	h.reader.BeginRound()
	h.backlog.beginRound()
	h.subscriptions.beginRound(h.stateSync.wanted != nil)
	if s := h.exec.Control(); s != nil && h.replica != nil {
		h.replica.SetViewTimeout(max(message.Ticks(s.Policy.Settings.ViewTimeout/10), h.minViewTimeout))
		h.replica.SetRoundTrip(h.roundTrip)
		h.replica.SetCopying(s.Status.Phase.Copies())
		if h.exec.Has(protocol.FlowControl) {
			h.replica.EnableAnnouncements()
		}
		if h.exec.Has(protocol.FairOrdering) {
			h.replica.EnableFairOrdering()
		}
		h.replica.SetShares(h.shares)
		h.replica.SetRenewals(h.renews)
	}
	h.step(pbft.Clock{Now: now, Wall: wall})
	h.tellAll()
	if h.serving.refill() {
		h.state.checkpoints.endPins(now, h.full, h.defrag.busy() || h.state.cleansIdly())
	}
	h.serving.serve()
	h.prover.serve()
	h.stateSync.advance()
	h.advanceRepair()
	if h.stateSync.wanted == nil {
		h.defrag.advance(now, h.state, h.exec)
	}
	h.drain()
}

// End closes a round: what came in it is proposed.
func (h *Host) End() {
	h.releaseColdReads()
	h.step(pbft.Flush{})
	h.replyTentatively()
	h.reads.serve()
	h.state.Rows.EndReads()
}

// Wakes reports whether a Begin is wanted at the next tick, or by BeginDue.
func (h *Host) Wakes() bool {
	return h.eff.Wake || h.needsTicks()
}

// BeginDue returns in how many ticks the Begin that Wakes asks for is needed at the latest.
func (h *Host) BeginDue() message.Ticks {
	if h.replica == nil || h.needsTicks() {
		return 1
	}
	return h.replica.ClockDue()
}

func (h *Host) needsTicks() bool {
	return h.retired || h.stateSync.repair != nil || h.stateSync.wanted != nil || len(h.serving.queue) > 0 || h.prover.queue.waiting.Len() > 0 || h.defrag.busy() || h.state.cleansIdly() || h.subscriptions.hub.Wakes() || !h.reads.queue.empty()
}

// LinkUp says that a link to another replica was made or has drained.
func (h *Host) LinkUp(peer int) {
	h.stateSync.repair.linkUp(peer)
	h.step(pbft.LinkUp{Peer: peer})
}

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
	if h.stopping && h.parked != h.state.Seq {
		h.parked = h.state.Seq
		h.state.Rows.Park(h.state.Seq, h.state.Encode())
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
	h.state.settle(h.barrier.synced)
	h.step(pbft.Synced{Records: h.barrier.durable})
	h.replyTentatively()
	h.park()
	h.installed(position)
	h.enter()
}

// Halted is the reason for which the replica stopped for good, or ReasonNone.
func (h *Host) Halted() message.Reason {
	if h.halt == message.ReasonDiverged && len(h.barrier.gates) > 0 {
		return message.ReasonNone // its checkpoint waits for a sync, and the others need it for a rollback
	}
	return h.halt
}

// Report is where the replica stands and what evidence it holds.
func (h *Host) Report() *message.Report { return h.report(&message.Probe{}) }

// Err is the first error of the state; the driver ends the process.
func (h *Host) Err() error { return cmp.Or(h.state.Err(), h.unsupported, h.exec.CheckMachine()) }

// Close lets go of the store. Nothing runs beside any more.
func (h *Host) Close() {
	h.reads.close()
	h.stateSync.close()
	h.state.close()
}

// Stable is the newest stable checkpoint's slot.
func (h *Host) Stable() message.Seq { return h.state.checkpoints.stable }

// step runs the core on one input and on all that follow from it here.
func (h *Host) step(in pbft.Input) {
	if h.replica == nil || h.unsupported != nil {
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
	for len(h.inputs) > 0 && h.unsupported == nil {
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
	if h.unsupported != nil { // the other effects assume that those slots were executed
		e.Reset()
		return
	}
	for range e.Roots {
		h.sign(false)
	}
	for _, r := range e.Refused {
		h.reply(r.Request, message.Reply{Status: r.Status})
	}
	for i := range e.Reads {
		h.answerRead(&e.Reads[i])
	}
	if len(e.Execute) > 0 {
		h.reads.serve()
	}
	h.subscriptions.hub.Flush()
	for _, x := range e.Accused {
		h.accuse(x)
	}
	if e.Stable != nil {
		h.state.checkpoints.stable, h.state.checkpoints.stableAt = e.Stable.Seq, h.barrier.last
		if uint64(e.Stable.Seq) >= h.state.Seq { // idle or behind: no other sync may come to settle it
			h.barrier.needSync = true
		}
		h.state.checkpoints.retire(h.now)
		if len(e.Stable.Frames()) >= h.cfg.Size().Quorum() {
			h.state.checkpoints.certificate = e.Stable
			h.state.checkpoints.changes++
		}
		h.closed(e.Stable)
		h.state.settle(h.barrier.synced)
	}
	if e.Transfer != nil {
		h.stateSync.wanted = e.Transfer
	}
	for _, ev := range e.Events {
		h.event(ev)
	}
	if e.Halt != message.ReasonNone && h.halt == message.ReasonNone {
		h.halt = e.Halt
	}
	wake := e.Wake
	e.Reset()
	e.Wake = wake
}

func (h *Host) sendAll(sends []message.Send) {
	for _, s := range sends {
		if s.To != message.ToAll {
			h.outbox.ToReplica(s.To, s.Frame)
			continue
		}
		for id := range h.cfg.Members {
			if id != h.self {
				h.outbox.ToReplica(id, s.Frame)
			}
		}
	}
}

package pbft

import (
	"cmp"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/invariants"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/content"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Replica is one member of a group in one epoch. It is not safe for concurrent use.
// Step drives the protocol; Carry and the admission methods change its state too.
//
// Each part below owns the state of one job and does not know the Replica. The
// methods of Replica are the protocol's rules, which connect the parts.
type Replica struct {
	cfg   *message.Config
	p     message.Params
	n     quorum.Size
	self  int
	sign  auth.Signer
	judge Judge
	eff   *Effects // of the Step under way

	now  message.Ticks
	wall int64

	view    message.View
	active  bool // in view 0, or NewView(view) is accepted
	stopped bool // halted, or stopping cleanly: no vote any more
	halted  bool
	recheck bool // something that slots or a view change wait for may have arrived

	archiveLimit int // see LimitArchive

	admission   admission
	pool        requestPool
	offers      offers
	store       *content.Store
	log         slotLog
	history     voteHistory
	wal         durability
	exec        execution
	checkpoints checkpoints
	divergence  divergence
	reads       readQueue
	monitor     primaryMonitor
	views       viewChange
	catchUp     catchUp
	pacer       pacer
	busy        bool // see SetBusy
	watermarks  watermarks
	sharing     sharing
	overload    overload
	holds       holds

	backpressure backpressure
}

// Options of a new Replica.
type Options struct {
	Config  *message.Config
	Self    int
	Signer  auth.Signer
	Judge   Judge
	Counter uint64      // differs at every start, never 0: the log's boot number
	Archive message.Seq // executed slots kept at most for replicas that lag; 0: 16 L
	// VoteHistory keeps the signed votes of L slots after they have become stable, and relays
	// conflicting ones again. Without it, an equivocation that a checkpoint overtakes goes unproven.
	VoteHistory bool
}

// newReplica makes a replica in the state of its genesis record.
func newReplica(o Options) *Replica {
	r := &Replica{cfg: o.Config, p: o.Config.Params, n: o.Config.Size(), self: o.Self, sign: o.Signer, active: true}
	if !r.n.Valid() || r.self < 0 || r.self >= int(r.n) || r.p.Log < 2*r.p.Interval || r.p.Window > r.p.Log {
		panic("pbft: impossible configuration")
	}
	r.admission = newAdmission(int(r.n))
	r.pool = newRequestPool(&r.p, r.n)
	r.offers = newOffers(r.n)
	r.store = content.NewStore(&r.p, cmp.Or(o.Archive, 16*r.p.Log))
	r.LimitArchive(defaultArchiveLimit)
	if r.log = newSlotLog(r.cfg); o.VoteHistory {
		r.history = newVoteHistory(r.cfg)
	}
	r.wal = durability{cfg: r.cfg, mark: r.cfg.Base.Seq}
	r.checkpoints = newCheckpoints(r.cfg)
	r.divergence = divergence{host: o.Judge, starts: make([]starts, r.n)}
	r.judge = &r.divergence
	r.backpressure.store, _ = o.Judge.(pacedStore)
	r.reads = readQueue{quota: newQuota(&r.p)}
	r.monitor = newPrimaryMonitor(&r.p, r.n)
	r.views = newViewChange(&r.p, r.n, r.self)
	r.catchUp = newCatchUp(&r.p, r.n, r.self, o.Counter)
	r.pacer = newPacer(&r.p, r.n, r.self)
	r.watermarks.early = make([][]*message.Message, r.n)
	r.sharing.passAt = make([]message.Ticks, r.n)
	return r
}

// Step applies one input and appends what follows to out.
func (r *Replica) Step(in Input, out *Effects) {
	if r.halted {
		out.Halt = message.ReasonFaults
		return
	}
	if invariants.Enabled() {
		defer standingOf(r).assertStep(r)
	}
	r.eff = out
	switch in := in.(type) {
	case Clock:
		r.clock(in)
	case Received:
		out.Verdict = VerdictAccept
		r.receive(in.From, in.Message)
	case Invalid:
		r.invalid(in)
	case Synced:
		r.onSynced(in.Records)
	case Rooted:
		r.onRooted(in.Checkpoint)
		r.execute()
	case Installed:
		r.onInstalled(in)
	case Postponed:
		r.onPostponed(in.Request)
	case Ended:
		r.onEnded(in)
	case LinkUp:
		r.pacer.linkUp(r.now, in.Peer)
		r.ask(in.Peer)
		r.exposeAgain(in.Peer)
	case Arriving:
		r.onArriving(in)
	case Reading:
		r.onRead(in)
	case DiskStall:
		if r.isPrimary() && r.canVote() {
			r.act(r.monitor.diskStalled(), message.ReasonDisk)
		}
	case Handover:
		if r.Leads() {
			r.abdicate(message.ReasonZone)
		}
	case Depose:
		if r.canVote() {
			r.leave(r.view+1, message.ReasonConvicted)
		}
	case Flush:
		r.runDeferred()
		r.reviewLoans()
		r.reviewPaced()
		r.forwardVouched()
		r.flushOffers()
		r.shareCertificate()
		r.propose()
	case Stop:
		if r.isPrimary() && r.canVote() && r.n > 1 {
			r.abdicate(message.ReasonStop)
		}
		r.stopped = true
	}
	r.reads.release(r.now, r.exec.ordered, r.readable(), out)
	out.Wake = r.armed()
	r.eff = nil
}

// receive dispatches one verified message.
func (r *Replica) receive(from int, m message.Verified) {
	author := m.Author()
	if !message.IsAuthorless(m.Kind()) && author == r.self {
		r.onOwn(m)
		return
	}
	if !message.IsSigned(m.Kind()) && !message.IsAuthorless(m.Kind()) && author != from {
		r.ignore(m.Message, message.ReasonRelayed)
		return
	}
	switch b := message.Body(m.Message).(type) {
	case *message.Request:
		r.onRequest(from, b)
	case *message.Batch:
		r.onBatch(from, m.Message, b)
	case *message.Vote:
		if r.isEarly(from, m.Message, b) {
			r.watermarks.early[from] = append(r.watermarks.early[from], m.Message)
		} else {
			r.onVote(m.Message, b)
		}
	case *message.Checkpoint:
		r.onCheckpoint(m.Message, b)
	case *message.ViewChange:
		r.onViewChange(m.Message, b)
	case *message.NewView:
		r.onNewView(m.Message, b)
	case *message.Status:
		r.onStatus(from, b)
	case *message.Fetch:
		r.onFetch(from, b)
	case *message.Have:
		r.onHave(from, b)
	case *message.Read:
		r.event(Event{Kind: EventIgnored, Reason: message.ReasonRelayed, Peer: from, Of: message.KindRead})
	}
}

func (r *Replica) onVote(m *message.Message, v *message.Vote) {
	if v.View > r.view && v.View-r.view > maxViewJump {
		r.ignore(m, message.ReasonFarView)
		return
	}
	if !r.log.inWindow(v.Seq) || v.Seq <= r.exec.ordered && m.Kind() == message.KindCommit {
		r.onLateVote(m, v)
		r.ignore(m, message.ReasonWindow)
		return
	}
	switch m.Kind() {
	case message.KindPrePrepare:
		r.onPrePrepare(m, v)
	case message.KindPrepare:
		r.onPrepare(m, v)
	default:
		r.onCommit(m, v)
	}
}

func (r *Replica) isPrimary() bool { return r.cfg.Primary(r.view) == r.self }

// canVote reports whether this replica takes part in the present view.
func (r *Replica) canVote() bool {
	return r.active && !r.stopped && !r.catchUp.joining && r.wal.viewDurable()
}

func (r *Replica) event(e Event) { r.eff.Events = append(r.eff.Events, e) }

func (r *Replica) ignore(m *message.Message, why message.Reason) {
	r.event(Event{Kind: EventIgnored, Reason: why, Peer: m.Author(), Of: m.Kind()})
}

func (r *Replica) eager(to int, f *wire.Frame) {
	r.eff.Eager = append(r.eff.Eager, message.Send{To: to, Frame: f})
}

func (r *Replica) send(to int, f *wire.Frame) {
	r.eff.Sends = append(r.eff.Sends, message.Send{To: to, Frame: f})
}

func (r *Replica) halt(why message.Reason, peer int, seq message.Seq) {
	r.halted, r.stopped, r.eff.Halt = true, true, why
	r.event(Event{Kind: EventHalted, Reason: why, Peer: peer, View: r.view, Seq: seq})
}

// signed makes a frame by this replica.
func (r *Replica) signed(kind message.Kind, body []byte) *wire.Frame {
	return wire.EncodeSigned(message.Header(r.cfg, kind, r.self), body, r.sign.Sign)
}

// Report says where the replica stands. nonce is the probe's.
func (r *Replica) Report(nonce uint64) *message.Report {
	p := &message.Report{Nonce: nonce, View: r.view, Active: r.active, Stable: r.checkpoints.stableSeq(), Executed: r.exec.ordered}
	switch {
	case r.catchUp.behind:
		p.State = "repairing: fetches the state from others"
	case r.catchUp.joining:
		p.State = "joining: waits for the status of a quorum"
	case r.log.offClock > r.exec.ordered || r.log.offClock != 0 && r.now-r.exec.progress < r.p.Quiet: // else a newcomer was only late for the last slot
		p.State = "does not vote: its clock is not within the bound of the primary's"
	}
	return p
}

// View is the present view.
func (r *Replica) View() message.View { return r.view }

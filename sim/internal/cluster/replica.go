package cluster

import (
	"crypto/sha256"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/sim"
)

// replica is a node's open store of one group. It reports each executed slot to the ledger.
type replica struct {
	*storage.MemRows
	n       *node
	id      uint64
	cfg     *message.Config // nil for a learner
	closed  bool
	stalled bool // flushes do not finish
	jobs    []func()
	lag     millis // that is added to each job
	views   int    // of long reads that have not reported their end
	lead    millis // of its time after the last round
	slot    slot

	rehearsal rehearsal
}

// slot is what one execution of a slot did.
type slot struct {
	writes wire.Writer // operation, key and value of each
	calls  []execution
	last   wire.Digest // hash of the keyspace that was last written

	rows, direct int // rows written, and those of them that the operations of clients wrote themselves
}

// execution is a call of the machine; one without an operation is Expire.
type execution struct {
	machine.Call
	space   wire.Digest
	result  []byte
	history int64 // see machine.HistoryOf
	clocks  clocks
	commit  bool  // it is CommitPart
	second  int64 // of the decision that CommitPart applies

	restored bool // it is FinishRestore of a custom machine
}

// Options implements multihost.Resources.
func (r *replica) Options() host.Options {
	w := r.n.w
	founder := func(key auth.PublicKey) bool {
		return w.founding.Policy.Client(key) != nil || key == w.founding.Operators[0].Key
	}
	o := host.Options{Store: r, Machine: recorder{tap: tap{r}}, Tentative: true, Sessions: w.sessions, Journal: 256 << 10, Archive: 32,
		Rules:   placement.Rules{Operators: []auth.PublicKey{w.founding.Operators[0].Key}, Renewal: true},
		Allowed: founder, Beside: r.background, Event: r.event, Record: r.accused, Changes: kv.Machine{}.ChangeSource()}
	if w.custom != nil {
		o.Machine, o.Changes = w.custom.tapped(tap{r}), nil
	}
	w.variation.varyOptions(&o)
	return o
}

// Start implements multihost.Resources.
func (r *replica) Start(o host.Options, rec host.Recovery) (*host.Host, error) {
	if r.n.core != nil && len(rec.Epochs) > 0 {
		r.n.w.reach("seat taken", r.n, r.id)
	}
	h, err := host.Open(o, rec)
	if err == nil {
		h.Plane().SetReadWorkers(r.readWorkers(), r.startRead)
	}
	return h, err
}

func (r *replica) readWorkers() int { return 1 + r.n.id%2 }

// startRead runs a long read between two later rounds, and reports its end in a round after that.
func (r *replica) startRead(work, done func()) {
	w := r.n.w
	r.views++
	w.require(r.views <= r.readWorkers(), "I7: node %d holds %d views in group %d", r.n.id, r.views, r.id)
	w.reach("view taken", r.n, r.id)
	w.after(w.between(1, pick[millis](w, 3, 30, 30, 200)), func() {
		if !r.closed {
			work()
			r.later(w.between(1, 10), func() {
				r.views--
				done()
			})
		}
	})
}

// Enter implements multihost.Resources.
func (r *replica) Enter(cfg *message.Config, members *placement.Configuration, out host.Outbox) host.Outbox {
	n, seat := r.n, slices.Index(cfg.Members, r.n.key)
	n.w.logf("node %d group %d: epoch %d, seat %d", n.id, r.id, cfg.Epoch, seat)
	if r.cfg != nil {
		n.w.reach("epoch entered", n, r.id)
	}
	if r.cfg = cfg; seat < 0 {
		return out
	}
	n.w.truth.enter(n, r.id, members)
	n.improviser.enter(cfg, seat)
	if n.saboteur != nil {
		n.saboteur.Seat(cfg, seat)
	}
	if n.liar == nil || n.liar.behaviour == "" || n.liar.behaviour == alwaysFull || n.liar.behaviour == ownClock || n.liar.behaviour == lapse {
		return out
	}
	out, err := sim.Behaviour(n.liar.behaviour, cfg, seat, n.signer(), out, nil)
	n.w.check(err)
	return out
}

// Close implements multihost.Resources.
func (r *replica) Close(release func()) {
	n := r.n
	release()
	r.closed, n.stores[r.id] = true, r.Crash(n.w.random.IntN)
	n.open = slices.DeleteFunc(n.open, func(x *replica) bool { return x == r })
}

func (r *replica) later(delay millis, do func()) {
	r.n.later(delay, func() {
		if !r.closed {
			do()
		}
	})
}

func (r *replica) background(job func()) {
	r.jobs = append(r.jobs, job)
	r.later(r.n.w.between(1, 3)+r.lag, func() {
		r.jobs[0]()
		r.jobs = r.jobs[1:]
		r.n.core.Ran(r.id)
	})
}

func (r *replica) flush() {
	if !r.stalled {
		seq, err := r.Flush()
		r.n.w.check(err)
		r.n.core.Flushed(r.id, seq)
	}
}

func (r *replica) event(e pbft.Event) {
	switch w := r.n.w; e.Kind {
	case pbft.EventIgnored, pbft.EventPrepared, pbft.EventCommitted, pbft.EventStable:
	default:
		if e.Kind == pbft.EventLeft && e.Reason != message.ReasonReplaced {
			w.Coverage["view left"]++
		}
		if e.Kind == pbft.EventLeft && e.Reason == message.ReasonConvicted {
			w.Coverage["convicted primaries deposed"]++
		}
		w.logf("node %d group %d: %s %s, view %d, slot %d", r.n.id, r.id, e.Kind, e.Reason, e.View, e.Seq)
	}
	r.n.w.memory.hosts.Event(e)
	r.n.w.tenures.event(r, e)
	if compared, agree := r.rehearsal.event(e); compared {
		r.n.w.Coverage["tentative executions compared"]++
		r.n.w.require(agree, "I5: node %d executed slot %d of group %d differently before and after its commit", r.n.id, e.Seq, r.id)
	}
}

func (r *replica) accused(e *message.Evidence, _ []wire.Digest) {
	if r.cfg != nil && r.n.liar == nil {
		culprit := r.n.w.net.node(r.cfg.Members[e.Culprit])
		r.n.w.require(culprit.liar != nil, "I6: node %d accuses correct node %d of %s in group %d", r.n.id, culprit.id, e.Charge, r.id)
	}
}

// Wrote implements engine.Observer.
func (r *replica) Wrote(op engine.Op, key, value []byte, existed bool) {
	if op == engine.Add && existed {
		r.n.w.fail("D4: group %d adds a row that exists", r.id)
	}
	r.slot.writes.U8(uint8(op))
	r.slot.writes.Bytes(key[1:])
	r.slot.writes.Bytes(value)
	r.slot.rows++
	r.slot.last = wire.Digest(key[1:])
}

// Hashed implements engine.Observer. An empty job delays the later ones.
func (*replica) Hashed(run func(work, done func())) { run(func() {}, func() {}) }

// Reached implements engine.Observer.
func (r *replica) Reached(seq uint64, record []byte, how engine.Transition) {
	if how == engine.Installed && r.cfg != nil {
		r.n.w.Coverage["state transfers"]++
	}
	switch w := r.n.w; {
	case how == engine.Executed:
		w.truth.ledger(r.id).executed(r.n, seq, record, &r.slot)
	case how == engine.Installed && r.cfg != nil && w.truth.ranges != nil: // a step may crash nodes, which would change the seeds of other scenarios
		w.reach("state installed", r.n, r.id)
	case r.cfg != nil || r.n.core == nil:
	case how == engine.Installed:
		w.reach("learner ready", r.n, r.id)
	default:
		w.reach("learner copying", r.n, r.id)
	}
	r.rehearsal.endSlot(message.Seq(seq))
	r.slot.writes.B, r.slot.calls = r.slot.writes.B[:0], r.slot.calls[:0]
	r.slot.rows, r.slot.direct = 0, 0
}

// recorder is the key-value machine, with its calls recorded.
type recorder struct {
	kv.Machine
	tap
}

// Execute implements machine.Machine.
func (m recorder) Execute(rows machine.Rows, call machine.Call) []byte {
	return m.execute(m.Machine, rows, call)
}

// CommitPart implements twophase.Machine.
func (m recorder) CommitPart(rows machine.Rows, call machine.Call, second int64) {
	m.Machine.CommitPart(rows, call, second)
	m.by.rehearsal.called(execution{Call: call}, isScratch(rows))
	if isScratch(rows) {
		return
	}
	call.Op = append([]byte{}, call.Op...) // nil would mean Expire
	m.by.slot.calls = append(m.by.slot.calls, execution{Call: call, space: sha256.Sum256(call.Keyspace), history: machine.HistoryOf(rows), clocks: clocksOf(rows),
		commit: true, second: second})
}

// Expire implements machine.Timed.
func (m recorder) Expire(rows machine.Rows, time int64) { m.expire(m.Machine, rows, time) }

package host

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/admission"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/host/reads"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/machine"
)

// Bounds of serving proofs. Costs are in bytes read or hashed.
const (
	proofsPerClient = 64 // waiting
	proofsWaiting   = 256
	proofRate       = 256 << 10 // per tick
	proofBurst      = 2 << 20
	proofMinCost    = 4 << 10
)

// proofQueue holds the verified reads that wait. Clients take turns, and one read runs at
// a time, so a checkpoint waits for at most one proof.
type proofQueue struct {
	waiting admission.Turns[auth.PublicKey, proofRequest]
	running bool
	debt    int // cost that proofRate has not paid off yet
	paidAt  message.Ticks
}

type proofRequest struct {
	*control.Query
	nonce uint64
}

// push reports whether the request now waits. A client's first one always finds room.
func (q *proofQueue) push(r proofRequest) bool {
	own := q.waiting.Of(r.Principal)
	if slices.ContainsFunc(own, func(x proofRequest) bool { return x.nonce == r.nonce }) {
		return true
	}
	if len(own) >= proofsPerClient || (len(own) > 0 && q.waiting.Len() >= proofsWaiting) {
		return false
	}
	q.waiting.Push(r.Principal, r)
	return true
}

// pop returns the next request, if one may start now.
func (q *proofQueue) pop(now message.Ticks) (r proofRequest, ok bool) {
	q.debt, q.paidAt = max(q.debt-int(min(now-q.paidAt, 1000))*proofRate, 0), now
	if q.running || q.waiting.Len() == 0 || q.debt >= proofBurst {
		return r, false
	}
	r = q.waiting.Pop()
	q.debt += proofMinCost + len(r.Op)
	return r, true
}

// Prove answers a verified read, now or later. known is the policy in the node's
// directory, which may be ahead of the group's.
func (p Plane) Prove(client auth.PublicKey, nonce uint64, q *control.Query, known *directory.Policy) {
	p.h.prover.ask(client, nonce, q, known)
}

// prover answers verified reads from the newest certified checkpoint.
type prover struct {
	at     *endpoint
	state  *localState
	sync   *stateSync
	exec   *exec.Executor
	reader *reads.Server
	local  *local.Policy
	queue  proofQueue

	deferral *deferral
}

func (p *prover) ask(client auth.PublicKey, nonce uint64, q *control.Query, known *directory.Policy) {
	status := control.ProofNoCheckpoint
	if s := p.exec.Control(); s != nil {
		if status = q.Permit(s.Policy, client); known.Number > s.Policy.Number && q.Permit(known, client) == control.ProofDenied {
			status = control.ProofDenied
		}
	} else if !p.state.Partial {
		status = control.ProofUnsupported
	}
	if status == control.Proven && !p.queue.push(proofRequest{q, nonce}) {
		status = control.ProofBusy
	}
	if status != control.Proven {
		p.send(client, proofRequest{q, nonce}, &control.Proof{Status: status})
	} else {
		p.deferral.readUntil = p.at.now + readerTicks
	}
	p.serve()
}

func (p *prover) send(client auth.PublicKey, r proofRequest, answer *control.Proof) {
	if p.state.Rows.Err() == nil {
		p.audit(client, r.Query, answer)
		p.at.outbox.ToClient(client, control.Packet{Group: p.at.cfg.Group, Nonce: r.nonce, Body: answer}.Frame(p.at.cfg.Cluster))
	}
}

// audit notes an answer that shows data or denies access.
func (p *prover) audit(client auth.PublicKey, q *control.Query, answer *control.Proof) {
	e := trail.Event{Kind: trail.VerifiedRead, Client: client, Keyspace: q.Keyspace, Op: q.Op}
	switch answer.Status {
	case control.Proven:
	case control.ProofRefused:
		e.Refusal, e.Result = trail.Denied, answer.Body
	case control.ProofDenied:
		e.Refusal = trail.Denied
	default:
		return
	}
	p.exec.Observe(e)
}

// serve starts the next verified read. Only a machine.ProofGuard may be called from
// a job. Any other machine reads the checkpoint here, while no job is using it.
func (p *prover) serve() {
	if p.deferral.holdsReads(p.at.now, p.state.checkpoints.stable) {
		return
	}
	_, concurrent := p.exec.Machine.(machine.ProofGuard)
	for p.queue.waiting.Len() > 0 && (concurrent || len(p.state.jobs.pending) == 0) {
		if c := p.state.checkpoints.at(uint64(p.state.checkpoints.stable)); c != nil && c.root.IsZero() {
			return // the others have hashed it first
		}
		r, ok := p.queue.pop(p.at.now)
		if !ok {
			return
		}
		if refusal := p.refusal(r.Query); refusal != nil {
			p.send(r.Principal, r, refusal)
		} else {
			p.start(r, concurrent)
		}
	}
}

// certified returns the newest stable checkpoint if it can be served.
func (p *prover) certified() *checkpoint {
	if p.sync.wanted != nil {
		return nil
	}
	return p.state.checkpoints.certified()
}

// refusal applies the placement, policy and access rules of the newest executed state.
func (p *prover) refusal(q *control.Query) *control.Proof {
	s := p.exec.Control()
	_, readable := p.exec.Machine.(machine.Reader)
	switch {
	case !readable:
		return &control.Proof{Status: control.ProofUnsupported}
	case !p.exec.Serves(q.Keyspace) || p.at.retired || p.exec.CheckMachine() != nil:
		return &control.Proof{Status: control.ProofNotServed}
	case s == nil || p.certified() == nil || p.exec.Deleting(q.Keyspace):
		return &control.Proof{Status: control.ProofNoCheckpoint}
	}
	if status := q.Permit(s.Policy, q.Principal); status != control.Proven {
		return &control.Proof{Status: status}
	}
	refusal, cost := p.reader.GuardProof(q)
	p.queue.debt += cost
	return refusal
}

func (p *prover) start(r proofRequest, concurrent bool) {
	m, v, stable := p.exec.Machine.(machine.Reader), p.certified().version, p.state.checkpoints.certificate
	x := directory.Certificate{Epoch: stable.Frames()[0].Epoch, Stable: stable.Encode()}
	controlRows := exec.MachinePrefix(pbft.ClusterKeyspace)
	newest := p.reader.Version(r.Keyspace)
	var read *proof.Recording
	var answer *control.Proof
	record := func() { read = proof.Record(m, v, x, group.ServedAt(v.Get, controlRows), r.Query) }
	if !concurrent {
		record()
	}
	p.queue.running = true
	p.state.jobs.run(func() {
		if concurrent {
			record()
		}
		answer = read.Prove()
		answer.Newest = newest
	}, func() {
		p.queue.running, p.queue.debt = false, p.queue.debt+read.Cost()
		use := attribution.Use{Client: r.Principal, Keyspace: r.Keyspace, Calls: 1, Cost: read.Cost() / 64}
		use.Costly.Note(r.Op, use.Cost, 0)
		p.local.Charge(r.Principal, use.Cost)
		p.local.ReportUse(use)
		p.send(r.Principal, r, answer)
		p.serve()
	})
}

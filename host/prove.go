package host

import (
	"slices"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/group"
	"github.com/tagma-db/tagma/internal/state/proof"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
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
	clients [][]proofRequest // in turn; each by arrival and not empty
	waiting int
	running bool
	debt    int // cost that proofRate has not paid off yet
	paidAt  pbft.Ticks
}

type proofRequest struct {
	*control.Query
	nonce uint64
}

// push reports whether the request now waits. A client's first one always finds room.
func (q *proofQueue) push(r proofRequest) bool {
	switch at := slices.IndexFunc(q.clients, func(own []proofRequest) bool { return own[0].Principal == r.Principal }); {
	case at < 0:
		q.clients = append(q.clients, []proofRequest{r})
	case slices.ContainsFunc(q.clients[at], func(x proofRequest) bool { return x.nonce == r.nonce }):
		return true
	case len(q.clients[at]) >= proofsPerClient || q.waiting >= proofsWaiting:
		return false
	default:
		q.clients[at] = append(q.clients[at], r)
	}
	q.waiting++
	return true
}

// pop returns the next request, if one may start now.
func (q *proofQueue) pop(now pbft.Ticks) (r proofRequest, ok bool) {
	q.debt, q.paidAt = max(q.debt-int(min(now-q.paidAt, 1000))*proofRate, 0), now
	if q.running || q.waiting == 0 || q.debt >= proofBurst {
		return r, false
	}
	own := q.clients[0]
	if q.clients = q.clients[1:]; len(own) > 1 {
		q.clients = append(q.clients, own[1:])
	}
	q.waiting--
	q.debt += proofMinCost + len(own[0].Op)
	return own[0], true
}

// Prove answers a verified read, now or later. known is the policy in the node's
// directory, which may be ahead of the group's.
func (p Plane) Prove(client auth.PublicKey, nonce uint64, q *control.Query, known *directory.Policy) {
	h, status := p.h, control.ProofNoCheckpoint
	if s := h.controlled(); s != nil {
		if status = q.Permit(s.Policy, client); known.Number > s.Policy.Number && q.Permit(known, client) == control.ProofDenied {
			status = control.ProofDenied
		}
	} else if !h.state.partial {
		status = control.ProofUnsupported
	}
	if status == control.Proven && !h.proofs.push(proofRequest{q, nonce}) {
		status = control.ProofBusy
	}
	if status != control.Proven {
		h.sendProof(client, nonce, &control.Proof{Status: status})
	}
	h.serveProofs()
}

func (h *Host) sendProof(client auth.PublicKey, nonce uint64, answer *control.Proof) {
	if h.rows.Err() == nil {
		h.o.Outbox.ToClient(client, control.Packet{Group: h.cfg.Group, Nonce: nonce, Body: answer}.Frame(h.cfg.Cluster))
	}
}

// serveProofs starts the next verified read. Only a machine.ProofGuard may be called from
// a job. Any other machine reads the checkpoint here, while no job is using it.
func (h *Host) serveProofs() {
	_, concurrent := h.o.Machine.(machine.ProofGuard)
	for h.proofs.waiting > 0 && (concurrent || len(h.jobs.pending) == 0) {
		if c := h.checkpoints.at(uint64(h.checkpoints.stable)); c != nil && c.root.IsZero() {
			return // the others have hashed it first
		}
		r, ok := h.proofs.pop(h.now)
		if !ok {
			return
		}
		if refusal := h.refuseProof(r.Query); refusal != nil {
			h.sendProof(r.Principal, r.nonce, refusal)
		} else {
			h.startProof(r, concurrent)
		}
	}
}

// certified returns the newest stable checkpoint if it can be served.
func (h *Host) certified() *checkpoint {
	if s := h.checkpoints.certificate; s != nil && h.stateSync.wanted == nil {
		if c := h.checkpoints.at(uint64(s.Seq)); c != nil && c.root == s.Root {
			return c
		}
	}
	return nil
}

// refuseProof applies the placement, policy and access rules of the newest executed state.
func (h *Host) refuseProof(q *control.Query) *control.Proof {
	s, t := h.controlled(), &tracked{store: h.rows, protocol: h.Protocol()}
	_, reads := h.o.Machine.(machine.Reader)
	switch _, served := h.serves(q.Keyspace); {
	case !reads:
		return &control.Proof{Status: control.ProofUnsupported}
	case !served || h.replica == nil:
		return &control.Proof{Status: control.ProofNotServed}
	case s == nil || h.certified() == nil || t.deleting(q.Keyspace):
		return &control.Proof{Status: control.ProofNoCheckpoint}
	}
	if status := q.Permit(s.Policy, q.Principal); status != control.Proven {
		return &control.Proof{Status: status}
	}
	guard, ok := h.o.Machine.(machine.ProofGuard)
	if !ok {
		return nil
	}
	rows, left := &readOnly{scoped: t.scope(q.Keyspace, partMachine)}, maxReadCost
	rows.budget = &left
	refusal, ok := guard.MayProve(rows, q.Call(t.protocol))
	switch h.proofs.debt += 64 * (maxReadCost - left); {
	case left < 0:
		return &control.Proof{Status: control.ProofTooLarge}
	case !ok:
		return &control.Proof{Status: control.ProofRefused, Body: refusal[:min(len(refusal), control.MaxProofRefusal)]}
	}
	return nil
}

func (h *Host) startProof(r proofRequest, concurrent bool) {
	m, v, stable := h.o.Machine.(machine.Reader), h.certified().version, h.checkpoints.certificate
	x := directory.Certificate{Epoch: stable.Frames()[0].Epoch, Stable: stable.Encode()}
	controlRows := new(tracked).scope(pbft.ClusterKeyspace, partMachine).prefix
	newest := m.Version((&tracked{store: h.rows, protocol: h.Protocol()}).scope(r.Keyspace, partMachine))
	var read *proof.Recording
	var answer *control.Proof
	record := func() { read = proof.Record(m, v, x, group.ServedAt(v.Get, controlRows), r.Query) }
	if !concurrent {
		record()
	}
	h.proofs.running = true
	h.jobs.run(func() {
		if concurrent {
			record()
		}
		answer = read.Prove()
		answer.Newest = newest
	}, func() {
		h.proofs.running, h.proofs.debt = false, h.proofs.debt+read.Cost()
		h.sendProof(r.Principal, r.nonce, answer)
		h.serveProofs()
	})
}

package reads

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/machine"
)

// Read answers a read from the state executed here (docs/internals/protocol/reads.md). It leaves no trace: no row,
// record or session. self is the replica's seat, which decides which results it sends. Unless the reason is
// Allowed, placement or policy keeps the read out.
func (s *Server) Read(d *pbft.DueRead, self int) (message.ReadAnswer, control.Reason) {
	if d.Late {
		return message.ReadAnswer{Nonce: d.Read.Nonce}, control.Allowed
	}
	a, reason, run := s.beginRead(d.Reading, false, self)
	if run != nil {
		if s.accounts.Contended(d.Client) {
			run.rows.maxSteps = maxContendedScan
		}
		s.reserveReads(d.Client)
		run.run()
		s.endRead(run)
	}
	return a, reason
}

// beginRead returns the run that completes the answer, or nil if the machine is not to be asked.
// The caller closes the rows of a pinned run.
func (s *Server) beginRead(d pbft.Reading, pinned bool, self int) (
	a message.ReadAnswer, reason control.Reason, run *readRun) {
	items := make([]message.ReadItem, len(d.Read.Ops), len(d.Read.Ops)+1)
	a = message.ReadAnswer{Nonce: d.Read.Nonce, Seq: message.Seq(s.x.Position().Seq), Items: items}
	if d.Read.Early {
		a.MarkEarly()
	}
	reason = s.x.FenceRead(d.Client, d.Read.Keyspace)
	if reason == control.Denied {
		for _, op := range d.Read.Ops {
			s.x.Observe(trail.Event{Kind: trail.Read, Refusal: trail.Denied, Client: d.Client,
				Keyspace: d.Read.Keyspace, Op: op})
		}
	}
	switch {
	case reason != control.Allowed:
		markAll(a.Items, message.ReadRetry)
	case bytes.Equal(d.Read.Keyspace, pbft.ClusterKeyspace):
		s.readCluster(d, a.Items)
	default:
		run = s.newReadRun(d, pinned, a.Items, self)
	}
	return a, reason, run
}

func markAll(items []message.ReadItem, kind message.ReadKind) {
	for i := range items {
		items[i].Kind = kind
	}
}

// newReadRun returns nil, and fills in the items, if the keyspace cannot be read now.
func (s *Server) newReadRun(d pbft.Reading, pinned bool, items []message.ReadItem, self int) *readRun {
	reader, ok := s.x.Machine.(machine.Reader)
	opened, keyspace := s.x.OpenRead(d.Read.Keyspace, pinned)
	switch {
	case keyspace.Closed:
		markAll(items, message.ReadRetry)
	case !ok || !s.x.Listed(d.Client) || keyspace.Deleting: // the order says why
		markAll(items, message.ReadRefused)
	default:
		rows := withBudget(opened, &s.left)
		rows.ledger = keyspace.Ledger
		return &readRun{reader: reader, rows: rows, call: s.x.NewCall(d.Read.Keyspace, d.Client),
			ops: d.Read.Ops, items: items, longest: d.Read.Longest(self), whole: MaxCost, observe: s.x.Observe}
	}
	opened.Close()
	return nil
}

// endRead accounts for a run.
func (s *Server) endRead(r *readRun) {
	if r.answered > 0 {
		cost, _ := r.rows.Cost()
		s.accounts.CountReads(r.rows.Hash(), r.answered, cost)
	}
	s.accounts.ReportUse(attribution.Use{Client: r.call.Principal, Keyspace: r.call.Keyspace, Calls: int(r.answered),
		Cost: r.work, Costly: r.costly})
	if r.history != nil && len(r.learned)+len(r.found) > 0 {
		s.currentIndex().Learn(r.history, r.learned, r.found...)
	}
	s.accounts.Charge(r.call.Principal, exec.ExtraWork(r.work, len(r.ops), 0))
}

// Version returns the version of a keyspace that is not exec.Executor.Deleting. The machine must be a
// machine.Reader.
func (s *Server) Version(keyspace []byte) uint64 {
	return s.x.Machine.(machine.Reader).Version(new(s.x.Rows(keyspace)))
}

// GuardProof returns the refusal of a verified read by a machine.ProofGuard, or nil, and about
// how many bytes the guard has read.
func (s *Server) GuardProof(q *control.Query) (refusal *control.Proof, cost int) {
	guard, ok := s.x.Machine.(machine.ProofGuard)
	if !ok {
		return nil, 0
	}
	left := MaxCost
	call := q.Call(s.x.Protocol())
	call.MachineVersion = s.x.MachineVersion()
	if state := s.x.Control(); state != nil {
		call.Logins = state.Policy.Logins
	}
	switch body, ok := guard.MayProve(withBudget(s.x.Rows(q.Keyspace), &left), call); {
	case left < 0:
		refusal = &control.Proof{Status: control.ProofTooLarge}
	case !ok:
		refusal = &control.Proof{Status: control.ProofRefused, Body: body[:min(len(body), control.MaxProofRefusal)]}
	}
	s.accounts.Charge(q.Principal, exec.ExtraWork(MaxCost-left, 1, 0))
	return refusal, 64 * (MaxCost - left)
}

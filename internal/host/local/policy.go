package local

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/pbft"
)

// Policy is what one replica has learned from its recent slots. It is not safe for concurrent use.
type Policy struct {
	Accounts
	x *exec.Executor

	backoff dueBackoff
	onStuck func(keyspace []byte) // may be nil
	debts   debts

	// The maps have at most one entry for each client key.
	pacers      map[auth.PublicKey]*partPacer
	costlyUntil map[auth.PublicKey]int64 // see Renews
	growth      map[auth.PublicKey]*resultGrowth
	jumps       uint64 // exec.Position.Jumps of the state in which growth was counted
}

// New returns the Policy of an Executor's replica.
func New(x *exec.Executor) *Policy {
	return &Policy{
		x:           x,
		debts:       debts{byClient: map[auth.PublicKey]*debt{}, payers: map[uint64]payer{}},
		pacers:      map[auth.PublicKey]*partPacer{},
		costlyUntil: map[auth.PublicKey]int64{},
		growth:      map[auth.PublicKey]*resultGrowth{},
	}
}

// Executed must follow each committed slot.
func (p *Policy) Executed(o *pbft.Ordered, r *exec.Report) {
	if jumps := p.x.Position().Jumps; jumps != p.jumps { // it has missed the slots that acknowledged results
		p.jumps = jumps
		clear(p.growth)
	}
	for i := range r.Uses {
		u := &r.Uses[i]
		p.countRequest(u)
		p.noteRenewal(u)
		if g := p.growth[u.Client]; g != nil {
			g.bytes += u.ResultGrowth
		}
	}
	if p.onWork != nil { // else nobody would collect the debts
		p.debts.executed(uint64(o.Seq), r, func(u *exec.Use, paid int) { p.Charge(u.Client, u.Extra+paid) })
	}
	for _, e := range r.Evictions {
		p.Charge(e.Client, e.Cost)
	}
	for _, l := range r.Limits {
		p.Reached(l.Limit, l.Client)
	}
	p.partsExecuted(o.Requests)
	if keyspace, stuck := p.backoff.executed(&r.Due); stuck && p.onStuck != nil {
		p.onStuck(keyspace)
	}
}

// NextSlot returns the time of the clocks at which the replica wants a slot without a request, or 0.
func (p *Policy) NextSlot() int64 { return p.x.NextSlot(p.backoff.until) }

// OnStuckDeadline names the function that is told when Expire keeps leaving a keyspace due without doing any work.
func (p *Policy) OnStuckDeadline(stuck func(keyspace []byte)) { p.onStuck = stuck }

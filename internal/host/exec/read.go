package exec

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

// MaxReadCost bounds what the unordered reads of one round cost together, in
// rows that they pass, or every 64 bytes of a row: some tens of milliseconds.
// A read that alone costs more is refused, and bounded by the order then
// (maxCost); one that comes after others have used it up is to come again.
const MaxReadCost = 1 << 18

// BeginRound renews the budget for unordered reads.
func (x *Executor) BeginRound() { x.readsLeft, x.reserved = MaxReadCost, nil }

// Read answers a read from the state executed here (docs/internals/protocol/reads.md). It leaves no trace: no row, record or session.
// self is the replica's seat, which decides which results it sends. Unless the reason is
// Allowed, placement or policy keeps the read out.
func (x *Executor) Read(d *pbft.DueRead, self int) (message.ReadAnswer, control.Reason) {
	if d.Late {
		return message.ReadAnswer{Nonce: d.Read.Nonce}, control.Allowed
	}
	a, reason, run := x.beginRead(d.Reading, x.track(), self)
	if run != nil {
		if x.contended != nil && x.contended(d.Client) {
			run.rows.maxSteps = maxContendedScan
		}
		x.reserveReads(d.Client)
		run.run()
		x.endRead(run)
	}
	return a, reason
}

// beginRead returns the run that completes the answer, or nil if the machine is not to be asked.
// rows is the executed state, or a view of it.
func (x *Executor) beginRead(d pbft.Reading, rows *tracked, self int) (a message.ReadAnswer, reason control.Reason, run *readRun) {
	a = message.ReadAnswer{Nonce: d.Read.Nonce, Seq: message.Seq(x.state.Seq), Items: make([]message.ReadItem, len(d.Read.Ops), len(d.Read.Ops)+1)}
	reason = x.FenceRead(d.Client, d.Read.Keyspace)
	if reason == control.Denied {
		for _, op := range d.Read.Ops {
			x.Observe(trail.Event{Kind: trail.Read, Refusal: trail.Denied, Client: d.Client, Keyspace: d.Read.Keyspace, Op: op})
		}
	}
	switch {
	case reason != control.Allowed:
		markAll(a.Items, message.ReadRetry)
	case bytes.Equal(d.Read.Keyspace, pbft.ClusterKeyspace):
		x.authority().readCluster(&pbft.DueRead{Reading: d}, a.Items)
	default:
		run = x.newReadRun(d, rows, a.Items, self)
	}
	return a, reason, run
}

func markAll(items []message.ReadItem, kind message.ReadKind) {
	for i := range items {
		items[i].Kind = kind
	}
}

// newReadRun returns nil, and fills in the items, if the keyspace cannot be read now.
func (x *Executor) newReadRun(d pbft.Reading, t *tracked, items []message.ReadItem, self int) *readRun {
	reader, ok := x.Machine.(machine.Reader)
	u := x.track().storedUsage(d.Read.Keyspace)
	if u.closed(x.Control()) {
		markAll(items, message.ReadRetry)
		return nil
	}
	if !ok || !x.Listed(d.Client) || u.deleting { // the order says why
		markAll(items, message.ReadRefused)
		return nil
	}
	if s := x.Control(); s != nil {
		t.stamped = s.StampedSince(nil)
	}
	rows := &readOnly{scoped: t.scope(d.Read.Keyspace, partMachine)}
	rows.budget = &x.readsLeft
	if u.transacts {
		rows.ledger = x.ledgerIn(&tracked{store: t.store, version: t.version}, d.Read.Keyspace)
	}
	return &readRun{reader: reader, rows: rows, call: x.authority().newCall(d.Read.Keyspace, d.Client, t.version),
		ops: d.Read.Ops, items: items, longest: d.Read.Longest(self), whole: MaxReadCost, observe: x.Observe}
}

// endRead accounts for a run.
func (x *Executor) endRead(r *readRun) {
	if r.answered > 0 {
		x.readOps += r.answered
		x.traffic.count(r.rows.scoped, r.answered, r.rows.t.cost)
	}
	x.ReportUse(attribution.Use{Client: r.call.Principal, Keyspace: r.call.Keyspace, Calls: int(r.answered), Cost: r.work, Costly: r.costly})
	if r.history != nil && len(r.learned)+len(r.found) > 0 {
		x.state.derived.index.Learn(r.history, r.learned, r.found...)
	}
	x.Charge(r.call.Principal, extraWork(r.work, len(r.ops), 0))
}

// Version returns the version of a keyspace that is not Deleting. The machine must be a
// machine.Reader.
func (x *Executor) Version(keyspace []byte) uint64 {
	return x.Machine.(machine.Reader).Version(x.track().scope(keyspace, partMachine))
}

// GuardProof returns the refusal of a verified read by a machine.ProofGuard, or nil, and about
// how many bytes the guard has read.
func (x *Executor) GuardProof(q *control.Query) (refusal *control.Proof, cost int) {
	guard, ok := x.Machine.(machine.ProofGuard)
	if !ok {
		return nil, 0
	}
	rows, left := &readOnly{scoped: x.track().scope(q.Keyspace, partMachine)}, MaxReadCost
	rows.budget = &left
	call := q.Call(x.Protocol())
	call.MachineVersion = x.MachineVersion()
	if s := x.Control(); s != nil {
		call.Logins = s.Policy.Logins
	}
	switch body, ok := guard.MayProve(rows, call); {
	case left < 0:
		refusal = &control.Proof{Status: control.ProofTooLarge}
	case !ok:
		refusal = &control.Proof{Status: control.ProofRefused, Body: body[:min(len(body), control.MaxProofRefusal)]}
	}
	x.Charge(q.Principal, extraWork(MaxReadCost-left, 1, 0))
	return refusal, 64 * (MaxReadCost - left)
}

// readOnly is rows that nobody can write, and of which no more can be seen
// than budget allows: what is made of them once budget is negative is void.
type readOnly struct {
	*scoped
	wrote  bool
	scope  *readindex.Scope // nil unless the read is an indexed one
	ledger *twophase.Ledger // nil if it is empty, or is to be ignored
}

// Ledger serves twophase.Of.
func (r *readOnly) Ledger(bool) *twophase.Ledger { return r.ledger }

func (r *readOnly) pay(value []byte) { *r.budget -= 1 + len(value)/64 }

// Pay implements machine.Payer.
func (r *readOnly) Pay(rows int) { *r.budget -= rows }

// Get implements machine.Rows.
func (r *readOnly) Get(key []byte) ([]byte, bool) {
	value, ok := r.scoped.Get(key)
	r.pay(value)
	return value, ok
}

// Borrow is scoped.Borrow within the budget.
func (r *readOnly) Borrow(key []byte) ([]byte, bool) {
	value, ok := r.scoped.Borrow(key)
	r.pay(value)
	return value, ok
}

// Digest is scoped.Digest within the budget. A witness thus refuses the same reads as the replica that sends the values.
func (r *readOnly) Digest(key []byte) (digest wire.Digest, length int, ok bool) {
	digest, length, ok = r.scoped.Digest(key)
	*r.budget -= 1 + length/64
	return digest, length, ok
}

// Set implements machine.Rows: it only notes that it was called.
func (r *readOnly) Set(_, _ []byte) { r.wrote = true }

// Add implements machine.Rows: it only notes that it was called.
func (r *readOnly) Add(_, _ []byte) { r.wrote = true }

// Delete implements machine.Rows: it only notes that it was called.
func (r *readOnly) Delete(_ []byte) { r.wrote = true }

// First implements machine.Rows.
func (r *readOnly) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	key, value, ok = r.scoped.First(prefix, rest)
	r.pay(value)
	return key, value, ok
}

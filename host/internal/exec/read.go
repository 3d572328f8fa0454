package exec

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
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
func (x *Executor) Read(d *pbft.DueRead, self int) (pbft.ReadAnswer, control.Reason) {
	a := pbft.ReadAnswer{Nonce: d.Read.Nonce}
	if d.Late {
		return a, control.Allowed
	}
	a.Seq, a.Items = pbft.Seq(x.state.Seq), make([]pbft.ReadItem, len(d.Read.Ops))
	reason := x.FenceRead(d.Client, d.Read.Keyspace)
	if reason == control.Denied {
		for _, op := range d.Read.Ops {
			x.Observe(trail.Event{Kind: trail.Read, Refusal: trail.Denied, Client: d.Client, Keyspace: d.Read.Keyspace, Op: op})
		}
	}
	switch {
	case reason != control.Allowed:
		markAll(a.Items, pbft.ReadRetry)
	case bytes.Equal(d.Read.Keyspace, pbft.ClusterKeyspace):
		x.authority().readCluster(d, a.Items)
	default:
		x.readAll(d, a.Items, self)
	}
	return a, reason
}

func markAll(items []pbft.ReadItem, kind pbft.ReadKind) {
	for i := range items {
		items[i].Kind = kind
	}
}

// readAll runs the operations and fills in what they saw. A result that finds
// no room beside others is told by its digest.
func (x *Executor) readAll(d *pbft.DueRead, items []pbft.ReadItem, self int) {
	t := x.track()
	reader, ok := x.Machine.(machine.Reader)
	u := t.storedUsage(d.Read.Keyspace)
	if u.closed(x.Control()) {
		markAll(items, pbft.ReadRetry)
		return
	}
	if !ok || !x.Listed(d.Client) || u.deleting { // the order says why
		markAll(items, pbft.ReadRefused)
		return
	}
	rows := &readOnly{scoped: t.scope(d.Read.Keyspace, partMachine)}
	rows.budget = &x.readsLeft
	if u.transacts {
		rows.ledger = x.Ledger(d.Read.Keyspace)
	}
	call := x.authority().newCall(d.Read.Keyspace, d.Client, t.version)
	longest, room, ops := d.Read.Longest(self), pbft.MaxResult, x.readOps
	if x.contended != nil && x.contended(d.Client) {
		rows.maxSteps = maxContendedScan
	}
	x.reserveReads(d.Client)
	budget, hashed := x.readsLeft, 0
	for i, op := range d.Read.Ops {
		item := &items[i]
		call.Op = op
		var result []byte
		if result, item.Version, item.Kind = x.readOne(reader, rows, call); item.Kind != pbft.ReadRows {
			continue
		}
		x.readOps++
		if x.Audit != nil {
			x.Observe(trail.Event{Kind: trail.Read, Client: d.Client, Keyspace: d.Read.Keyspace, Op: op, Result: result, Number: item.Version})
		}
		hashed += len(result)
		item.Digest = pbft.ResultDigest(result)
		if item.Full = len(result) <= min(longest, room); item.Full {
			item.Result = result
			room -= len(result)
		}
	}
	if x.readOps > ops {
		x.traffic.count(rows.scoped, x.readOps-ops, t.cost)
	}
	x.Charge(d.Client, extraWork(max(budget-x.readsLeft, hashed/64), len(items), 0))
}

func (x *Executor) readOne(reader machine.Reader, rows *readOnly, call machine.Call) ([]byte, uint64, pbft.ReadKind) {
	if rows.tooLong() { // the operations after a long scan are often alike
		return nil, 0, pbft.ReadRefused
	}
	if x.readsLeft < 0 {
		return nil, 0, pbft.ReadRetry
	}
	rows.steps = 0
	alone := x.readsLeft == MaxReadCost
	result, version, ok := reader.Read(rows, call)
	switch {
	case rows.ledger.Waited():
		return nil, 0, pbft.ReadRetry
	case !ok, rows.wrote, rows.tooLong(), len(result) > pbft.MaxResult-4, x.readsLeft < 0 && alone:
		return nil, 0, pbft.ReadRefused
	case x.readsLeft < 0:
		return nil, 0, pbft.ReadRetry
	}
	return result, version, pbft.ReadRows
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

package reads

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// budgeted is rows of which no more can be seen than a budget allows. What is made of them once
// that is negative is void.
type budgeted struct {
	exec.ReadOnly
	budget *int

	steps, maxSteps int  // scans also end beyond maxSteps rows, unless that is 0
	floor           int  // and when less than this is left of the budget
	cut             bool // a scan has ended for that reason

	scope  *readindex.Scope // nil unless the read is an indexed one
	ledger *twophase.Ledger // nil if it is empty, or is to be ignored
}

func withBudget(rows exec.ReadOnly, budget *int) *budgeted {
	r := &budgeted{ReadOnly: rows, budget: budget}
	r.SetMeter(r)
	return r
}

// Step implements exec.ScanMeter.
func (r *budgeted) Step(cost int) bool {
	*r.budget -= cost
	r.steps++
	r.cut = r.cut || *r.budget < r.floor
	return *r.budget >= r.floor && !r.tooLong()
}

func (r *budgeted) tooLong() bool { return r.maxSteps > 0 && r.steps > r.maxSteps }

func (r *budgeted) scanned() int {
	_, rows := r.Cost()
	return rows
}

// Ledger serves twophase.Of.
func (r *budgeted) Ledger(bool) *twophase.Ledger { return r.ledger }

func (r *budgeted) pay(value []byte) { *r.budget -= 1 + len(value)/64 }

// Pay implements machine.Payer.
func (r *budgeted) Pay(rows int) { *r.budget -= rows }

// Get implements machine.Rows.
func (r *budgeted) Get(key []byte) ([]byte, bool) {
	value, ok := r.ReadOnly.Get(key)
	r.pay(value)
	return value, ok
}

// Borrow is Get for a value that is needed only until the next call.
func (r *budgeted) Borrow(key []byte) ([]byte, bool) {
	value, ok := r.ReadOnly.Borrow(key)
	r.pay(value)
	return value, ok
}

// Digest implements rowdigest.Rows. It costs what Get does, so a witness refuses the same reads
// as the replica that sends the values.
func (r *budgeted) Digest(key []byte) (digest wire.Digest, length int, ok bool) {
	digest, length, ok = r.ReadOnly.Digest(key)
	*r.budget -= 1 + length/64
	return digest, length, ok
}

// First implements machine.Rows.
func (r *budgeted) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	key, value, ok = r.ReadOnly.First(prefix, rest)
	r.pay(value)
	return key, value, ok
}

// ReadScope serves readindex.ScopeOf.
func (r *budgeted) ReadScope() *readindex.Scope { return r.scope }

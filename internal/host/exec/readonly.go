package exec

import (
	"iter"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/keyscan"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// SeekCost is what a scan costs before its first row.
const SeekCost = seekCost

// Position is where the executed state stands.
type Position struct {
	Seq     uint64
	Time    int64  // agreed time
	Partial bool   // see Record
	Jumps   uint64 // how often the rows have changed other than by Execute
}

// Position returns that of the state.
func (x *Executor) Position() Position {
	s := x.state
	return Position{Seq: s.Seq, Time: s.Time, Partial: s.Partial, Jumps: s.jumps}
}

// ReadOnly is the machine's rows of one keyspace in the executed state. It is a machine.Rows with all that
// the machine finds in a slot, but a write only sets Wrote. Unless it is pinned, it is valid until the next slot.
type ReadOnly struct {
	*scoped
	Wrote bool

	view *engine.View // nil unless it is pinned
}

// ScanMeter can end the scans of a ReadOnly.
type ScanMeter interface {
	// Step is told the cost of beginning a scan or of passing a row, and reports whether the scan may go on.
	Step(cost int) bool
}

// Condition is what the group itself knows about a keyspace.
type Condition struct {
	Deleting bool             // it is partly deleted
	Enlisted bool             // a staged restore is about to replace it
	Closed   bool             // for that, it refuses all operations
	Ledger   *twophase.Ledger // of the same state as the rows; nil if it is empty
}

// Rows returns those of a keyspace.
func (x *Executor) Rows(keyspace []byte) ReadOnly {
	return ReadOnly{scoped: x.track().scope(keyspace, partMachine)}
}

// OpenRead is Rows for the operations of a client, which also need the keyspace's clocks and its Condition.
// Pinned rows keep their state until Close, and may be read on another goroutine.
func (x *Executor) OpenRead(keyspace []byte, pinned bool) (r ReadOnly, c Condition) {
	t, s := x.track(), x.Control()
	u := t.storedUsage(keyspace)
	t.cost = 0
	if pinned {
		r.view = t.store.View()
		t.store = r.view.Rows
	}
	if s != nil {
		t.stamped = s.StampedSince(nil)
	}
	r.scoped = t.scope(keyspace, partMachine)
	c = Condition{Deleting: u.deleting, Enlisted: u.enlisted, Closed: u.closed(s)}
	if u.transacts {
		c.Ledger = x.ledgerIn(&tracked{store: t.store, version: t.version}, keyspace)
	}
	return r, c
}

// Close releases pinned rows. It belongs to the Executor's goroutine.
func (r *ReadOnly) Close() {
	if r.view != nil {
		r.view.Close()
	}
}

// SetMeter subjects the following scans to a meter.
func (r *ReadOnly) SetMeter(m ScanMeter) { r.meter = m }

// Cost returns what has been read so far: in cost units, and in rows that scans have passed.
func (r *ReadOnly) Cost() (units, scanned int) { return r.t.cost, r.t.scanned }

// Hash returns that of the keyspace's name.
func (r *ReadOnly) Hash() wire.Digest { return wire.Digest(r.prefix[1:]) }

// Describe is Executor.Describe, and adds to the cost.
func (r *ReadOnly) Describe() control.KeyspaceUsage { return r.t.describeKeyspace(r.Hash()) }

// Set implements machine.Rows.
func (r *ReadOnly) Set(_, _ []byte) { r.Wrote = true }

// Add implements machine.Rows.
func (r *ReadOnly) Add(_, _ []byte) { r.Wrote = true }

// Delete implements machine.Rows.
func (r *ReadOnly) Delete([]byte) { r.Wrote = true }

// Empty reports whether the keyspace has no row of the machine.
func (r *ReadOnly) Empty() bool { return r.empty() }

// ReadAhead implements keyscan.ReadAheader.
func (s *scoped) ReadAhead(hints iter.Seq[keyscan.Hint]) {
	if !s.store.ReadsAreSlow() {
		return
	}
	var list []engine.Hint
	for h := range hints {
		list = append(list, engine.Hint{Scope: s.prefix, Hint: h})
	}
	s.store.ReadAhead(list)
}

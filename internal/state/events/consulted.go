package events

import (
	"bytes"
	"slices"

	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/machine"
)

const (
	// maxConsultedCost is how many rows MayFollow may read for one subscription. Every 64 bytes count as a row.
	maxConsultedCost = 1 << 12
	// The rows that it has read are widened to so many spans, with bounds of so many bytes.
	consultedSpans      = 16
	consultedBoundBytes = 128
)

// consultedRows notes which rows MayFollow reads. Its answer cannot change until one of them is written,
// so no other write costs a subscription anything. It ignores writes, as the rows of a read do.
type consultedRows struct {
	rows machine.Rows
	read []changes.Span // at most maxConsultedCost
	cost int            // beyond maxConsultedCost, scans end early and the answer is void
}

func (r *consultedRows) note(lo, hi []byte) {
	if r.cost++; r.cost <= maxConsultedCost {
		r.read = append(r.read, changes.Span{Lo: bytes.Clone(lo), Hi: bytes.Clone(hi)})
	}
}

func (r *consultedRows) spans() []changes.Span {
	return changes.Widen(changes.Merge(r.read), consultedSpans, consultedBoundBytes)
}

func (r *consultedRows) Get(key []byte) ([]byte, bool) {
	r.note(key, append(slices.Clip(key), 0))
	value, ok := r.rows.Get(key)
	r.cost += len(value) / 64
	return value, ok
}

func (r *consultedRows) First(prefix []byte, rest int) (key, value []byte, ok bool) {
	return machine.FirstOf(r, prefix, rest)
}

func (r *consultedRows) Scan(lo, hi []byte, yield func(key, value []byte) bool) {
	r.note(lo, hi)
	r.rows.Scan(lo, hi, r.counting(yield))
}

func (r *consultedRows) ScanBack(lo, hi []byte, yield func(key, value []byte) bool) {
	r.note(lo, hi)
	r.rows.ScanBack(lo, hi, r.counting(yield))
}

func (r *consultedRows) counting(yield func(key, value []byte) bool) func(key, value []byte) bool {
	return func(key, value []byte) bool {
		r.cost += 1 + len(value)/64
		return r.cost <= maxConsultedCost && yield(key, value)
	}
}

func (*consultedRows) Set(_, _ []byte) {}
func (*consultedRows) Add(_, _ []byte) {}
func (*consultedRows) Delete([]byte)   {}

// Pay implements machine.Payer.
func (r *consultedRows) Pay(rows int) {
	r.cost += rows
	machine.Pay(r.rows, rows)
}

// Protocol serves machine.ProtocolOf.
func (r *consultedRows) Protocol() int { return machine.ProtocolOf(r.rows) }

// MachineVersion serves machine.MachineVersionOf.
func (r *consultedRows) MachineVersion() int { return machine.MachineVersionOf(r.rows) }

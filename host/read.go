package host

import (
	"bytes"

	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/pbft"
)

// maxReadCost bounds what the unordered reads of one round cost together, in
// rows that they pass, or every 64 bytes of a row: some tens of milliseconds.
// A read that alone costs more is refused, and bounded by the order then
// (maxCost); one that comes after others have used it up is to come again.
const maxReadCost = 1 << 18

// answerRead answers a read from the state executed here (docs/internals/protocol/reads.md). It leaves no trace: no row, record or session.
func (h *Host) answerRead(d *pbft.DueRead) {
	a := pbft.ReadAnswer{Nonce: d.Read.Nonce}
	if !d.Late {
		a.Seq, a.Items = pbft.Seq(h.state.seq), make([]pbft.ReadItem, len(d.Read.Ops))
		h.readAll(d, a.Items)
	}
	if h.rows.Err() != nil {
		return // made from rows that could not be read (D6)
	}
	h.o.Outbox.ToClient(d.Client, a.Frame(h.cfg, h.self))
}

// readAll runs the operations and fills in what they saw. A result that finds
// no room beside others is told by its digest.
func (h *Host) readAll(d *pbft.DueRead, items []pbft.ReadItem) {
	if h.refuse(d.Client, d.Read.Nonce, d.Read.Keyspace, h.fenceRead(d.Client, d.Read.Keyspace)) {
		for i := range items {
			items[i].Kind = pbft.ReadRetry
		}
		return
	}
	if s := h.controlled(); s != nil && bytes.Equal(d.Read.Keyspace, pbft.ClusterKeyspace) {
		for i, op := range d.Read.Ops {
			items[i].Kind = pbft.ReadRefused
			if result := s.Read(op); result != nil {
				items[i] = pbft.ReadItem{Digest: pbft.ResultDigest(result), Full: true, Result: result}
			} else if i == 0 {
				items[i] = h.readListing(d)
			}
		}
		return
	}
	t := &tracked{store: h.rows, protocol: h.Protocol()}
	reader, ok := h.o.Machine.(machine.Reader)
	if ok = ok && h.listed(d.Client) && !bytes.Equal(d.Read.Keyspace, pbft.ClusterKeyspace) && !t.deleting(d.Read.Keyspace); !ok { // the order says why
		for i := range items {
			items[i].Kind = pbft.ReadRefused
		}
		return
	}
	rows := &readOnly{scoped: t.scope(d.Read.Keyspace, partMachine)}
	rows.budget = &h.readsLeft
	call := h.newCall(d.Read.Keyspace, d.Client, h.Protocol())
	longest, room := d.Read.Longest(h.self), pbft.MaxResult
	for i, op := range d.Read.Ops {
		x := &items[i]
		call.Op = op
		var result []byte
		if result, x.Version, x.Kind = h.readOne(reader, rows, call); x.Kind != pbft.ReadRows {
			continue
		}
		h.readOps++
		x.Digest = pbft.ResultDigest(result)
		if x.Full = len(result) <= min(longest, room); x.Full {
			x.Result = result
			room -= len(result)
		}
	}
}

func (h *Host) readOne(reader machine.Reader, rows *readOnly, call machine.Call) ([]byte, uint64, pbft.ReadKind) {
	if h.readsLeft < 0 {
		return nil, 0, pbft.ReadRetry
	}
	alone := h.readsLeft == maxReadCost
	result, version, ok := reader.Read(rows, call)
	switch {
	case !ok, rows.wrote, len(result) > pbft.MaxResult-4, h.readsLeft < 0 && alone:
		return nil, 0, pbft.ReadRefused
	case h.readsLeft < 0:
		return nil, 0, pbft.ReadRetry
	}
	return result, version, pbft.ReadRows
}

// readOnly is rows that nobody can write, and of which no more can be seen
// than budget allows: what is made of them once budget is negative is void.
type readOnly struct {
	*scoped
	wrote bool
}

func (r *readOnly) pay(value []byte) { *r.budget -= 1 + len(value)/64 }

// Pay implements machine.Payer.
func (r *readOnly) Pay(rows int) { *r.budget -= rows }

// Get implements machine.Rows.
func (r *readOnly) Get(key []byte) ([]byte, bool) {
	value, ok := r.scoped.Get(key)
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

package reads

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/attribution"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/internal/state/trail"
	"github.com/tagma-db/tagma/machine"
)

// readRun is the operations of one unordered read. The Server prepares it and accounts for it
// afterwards. In between, run touches nothing of the Server, so on a view it may use another goroutine.
type readRun struct {
	reader  machine.Reader
	rows    *budgeted
	call    machine.Call
	ops     [][]byte
	items   []message.ReadItem // one for each of ops
	longest int                // see message.Read.Longest
	whole   int                // the budget of an operation that has it to itself

	// Only an indexed read has these.
	history *readindex.History // may be nil
	opCost  int                // if not 0, an operation is refused when it scans beyond this cost

	observe  func(trail.Event)       // is told of each answered operation
	learned  []readindex.Count       // bounded by readindex.WithCounts
	found    []*readindex.ChangeRows // bounded by readindex.WithChanges
	answered uint64
	work     int // in cost units
	costly   attribution.Operation
}

// run fills in what the operations see. A result that finds no room beside others is told by its digest.
func (r *readRun) run() {
	budget, room, hashed := *r.rows.budget, message.MaxResult, 0
	for i, op := range r.ops {
		item := &r.items[i]
		r.call.Op = op
		var result []byte
		left, scanned := *r.rows.budget, r.rows.scanned()
		result, item.Version, item.Kind = r.readOne()
		if item.Kind == message.ReadRetry && r.rows.scope != nil && *r.rows.budget < 0 {
			item.MarkBusy()
		}
		if item.Kind != message.ReadRows {
			continue
		}
		r.answered++
		r.costly.Note(op, left-*r.rows.budget, r.rows.scanned()-scanned)
		r.observe(trail.Event{Kind: trail.Read, Client: r.call.Principal, Keyspace: r.call.Keyspace, Op: op, Result: result, Number: item.Version})
		hashed += len(result)
		page := r.page()
		item.Full = len(result) <= min(r.longest, room) && (page == nil || !page.Outlined)
		if item.Full {
			item.Result = result
			room -= len(result)
		}
		// The client of an indexed read hashes the results that it gets, and needs no digest beside them.
		if !item.Full || r.rows.scope == nil {
			item.Digest = digestOf(result, page)
		}
	}
	r.work = max(budget-*r.rows.budget, hashed/64)
}

// page returns where the result has long values. It is nil without any, or unless the client has asked
// for row digests, which it does only for a single operation.
func (r *readRun) page() *rowdigest.Page {
	if s := r.rows.scope; s != nil && s.Page != nil && len(s.Page.Offsets) > 0 {
		return s.Page
	}
	return nil
}

func digestOf(result []byte, page *rowdigest.Page) wire.Digest {
	switch {
	case page == nil:
		return message.ResultDigest(result)
	case page.Outlined:
		return page.SumOutline(result)
	}
	digest, _ := rowdigest.SumResult(result, page.Encode()) // the store has made both
	return digest
}

func (r *readRun) readOne() ([]byte, uint64, message.ReadKind) {
	rows, left := r.rows, r.rows.budget
	if rows.tooLong() { // the operations after a long scan are often alike
		return nil, 0, message.ReadRefused
	}
	if *left < 0 {
		return nil, 0, message.ReadRetry
	}
	rows.steps, rows.cut = 0, false
	if r.opCost > 0 {
		rows.floor = max(*left-r.opCost, 0)
	}
	if rows.scope != nil {
		rows.scope.Learned, rows.scope.Found = nil, nil
	}
	alone := *left == r.whole
	result, version, ok := events.Read(r.reader, rows, r.call)
	switch {
	case rows.ledger.Waited():
		return nil, 0, message.ReadRetry
	case !ok, rows.Wrote, rows.tooLong(), len(result) > message.MaxResult-4, *left < 0 && alone:
		return nil, 0, message.ReadRefused
	case *left < 0:
		return nil, 0, message.ReadRetry
	case rows.cut:
		return nil, 0, message.ReadRefused
	}
	if s := rows.scope; s != nil {
		s.Known = readindex.WithCounts(s.Known, s.Learned)
		r.learned = readindex.WithCounts(r.learned, s.Learned)
		s.Changes = readindex.WithChanges(s.Changes, s.Found)
		r.found = readindex.WithChanges(r.found, s.Found)
	}
	return result, version, message.ReadRows
}

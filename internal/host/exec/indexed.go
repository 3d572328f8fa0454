package exec

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/engine"
	"github.com/tagma-db/tagma/internal/state/readindex"
	"github.com/tagma-db/tagma/internal/state/rowdigest"
	"github.com/tagma-db/tagma/internal/state/trail"
)

const (
	// shortReadCost is what an operation of an indexed read may cost in the consensus loop: 2,048 keys or 128 KiB.
	shortReadCost = 1 << 11
	// longReadCost is what a read may cost in a worker. It bounds how long a view lasts.
	longReadCost = 1 << 20
	// longQueryCost is practically no limit. A query has no pages, so one that a worker refused would run in the loop.
	longQueryCost = 1 << 30
)

// IndexReads lets indexed reads see the past, for a machine that is the key-value store.
func (x *Executor) IndexReads(source changes.Source) { x.source = source }

// IndexesReads reports whether BeginIndexed may be called: the machine is the key-value store or a service.
func (x *Executor) IndexesReads() bool { return x.source != nil || readindex.IsConcurrent(x.Machine) }

// IndexedRead is a read with a message.ReadPoint. Its owner calls Run and then Finish, or only Abandon.
type IndexedRead struct {
	Answer message.ReadAnswer // complete after Run
	Reason control.Reason     // see Executor.Read

	x    *Executor
	run  *readRun      // nil if the answer is complete without one
	view *engine.View  // nil unless the read is long
	read []trail.Event // for the audit log, which only the loop may use; a long read has one operation
}

// BeginIndexed prepares a read of a keyspace of the machine. If the point is Long, Run may use another goroutine
// and any time may pass until Finish. Otherwise both must follow at once.
func (x *Executor) BeginIndexed(d pbft.Reading, point message.ReadPoint, self int) *IndexedRead {
	r := &IndexedRead{x: x}
	t := x.track()
	if point.Long {
		r.view = t.store.View()
		t.store = r.view.Rows
	}
	r.Answer, r.Reason, r.run = x.beginRead(d, t, self)
	if r.run == nil {
		return r
	}
	run, slot := r.run, r.Answer.Seq
	run.rows.scope = &readindex.Scope{Spent: func() bool { return !run.rows.charge(0) }}
	longCost := longQueryCost
	if x.source != nil {
		longCost = longReadCost
		run.history = x.state.derived.index.Use(d.Read.Keyspace, wire.Digest(run.rows.prefix[1:]), x.state.Seq, x.inspect)
	}
	if run.history != nil {
		run.rows.scope.Known, run.rows.scope.Changes = run.history.Counts(), run.history.Changes()
		if revision, ok := run.history.RevisionAfter(uint64(point.Slot)); ok && point.Slot != 0 && point.Slot < slot {
			slot, run.rows.scope.Revision, run.rows.ledger = point.Slot, revision, nil
		}
	}
	if point.Long {
		run.whole, run.rows.budget = longCost, new(longCost)
		run.observe = func(e trail.Event) { r.read = append(r.read, e) }
	} else {
		x.reserveReads(d.Client)
		run.opCost = shortReadCost
	}
	if point.RowDigests {
		run.rows.scope.Page = &rowdigest.Page{Outlined: run.longest <= message.ShortResult}
	}
	r.Answer.AnswerPoint(slot)
	r.Answer.OfferRowDigests()
	run.items = r.Answer.Items
	return r
}

// Run reads the rows.
func (r *IndexedRead) Run() {
	if r.run == nil {
		return
	}
	r.run.run()
	if page := r.run.page(); page != nil && r.Answer.Items[0].Full {
		r.Answer.AddPage(page.Encode())
	}
}

// Finish accounts for the read.
func (r *IndexedRead) Finish() {
	r.Abandon()
	for _, e := range r.read {
		r.x.Observe(e)
	}
	if r.run != nil {
		r.x.endRead(r.run)
	}
}

// Abandon releases what the read holds. Run must not be running.
func (r *IndexedRead) Abandon() {
	if r.view != nil {
		r.view.Close()
	}
}

// inspect implements readindex.Inspect.
func (x *Executor) inspect(keyspace []byte) (s readindex.State, ok bool) {
	t := x.track()
	u := t.storedUsage(keyspace)
	if !x.Serves(keyspace) || u.deleting || u.enlisted {
		return s, false
	}
	head, _ := t.scope(keyspace, partMachine).Get(x.source.HeadKey())
	s.Head = x.source.DecodeHead(head)
	s.Locked = u.transacts && x.Ledger(keyspace).Locked()
	return s, true
}

// IndexBytes returns the memory that indexed reads keep between them.
func (x *Executor) IndexBytes() int { return x.state.derived.index.Bytes() }

// ReadScope serves readindex.ScopeOf.
func (r *readOnly) ReadScope() *readindex.Scope { return r.scope }

package reads

import (
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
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

// IndexesReads reports whether BeginIndexed may be called: the machine is the key-value store or a service.
func (s *Server) IndexesReads() bool { return s.source != nil || readindex.IsConcurrent(s.x.Machine) }

// IndexedRead is a read with a message.ReadPoint. Its owner calls Run and then Finish, or only Abandon.
type IndexedRead struct {
	Answer message.ReadAnswer // complete after Run
	Reason control.Reason     // see Server.Read

	server *Server
	run    *readRun      // nil if the answer is complete without one
	read   []trail.Event // for the audit log, which only the loop may use; a long read has one operation
}

// BeginIndexed prepares a read of a keyspace of the machine. If the point is Long, Run may use another goroutine
// and any time may pass until Finish. Otherwise both must follow at once.
func (s *Server) BeginIndexed(d pbft.Reading, point message.ReadPoint, self int) *IndexedRead {
	r := &IndexedRead{server: s}
	r.Answer, r.Reason, r.run = s.beginRead(d, point.Long, self)
	if r.run == nil {
		return r
	}
	run, slot := r.run, r.Answer.Seq
	run.rows.scope = &readindex.Scope{Spent: func() bool { return !run.rows.Step(0) }}
	longCost := longQueryCost
	if s.source != nil {
		longCost = longReadCost
		run.history = s.currentIndex().Use(d.Read.Keyspace, run.rows.Hash(), uint64(slot), s.inspect)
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
		s.reserveReads(d.Client)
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
		r.server.x.Observe(e)
	}
	if r.run != nil {
		r.server.endRead(r.run)
	}
}

// Abandon releases what the read holds. Run must not be running.
func (r *IndexedRead) Abandon() {
	if r.run != nil {
		r.run.rows.Close()
	}
}

// currentIndex returns the index, which is empty again if the rows have changed other than by a slot.
func (s *Server) currentIndex() *readindex.Index {
	if jumps := s.x.Position().Jumps; jumps != s.jumps {
		s.index, s.jumps = readindex.Index{}, jumps
	}
	return &s.index
}

// inspect implements readindex.Inspect.
func (s *Server) inspect(keyspace []byte) (state readindex.State, ok bool) {
	if !s.x.Serves(keyspace) {
		return state, false
	}
	rows, c := s.x.OpenRead(keyspace, false)
	if c.Deleting || c.Enlisted {
		return state, false
	}
	head, _ := rows.Get(s.source.HeadKey())
	state.Head = s.source.DecodeHead(head)
	state.Locked = c.Ledger != nil && c.Ledger.Locked()
	return state, true
}

// IndexBytes returns the memory that indexed reads keep between them.
func (s *Server) IndexBytes() int { return s.currentIndex().Bytes() }

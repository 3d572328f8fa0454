package reads

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/host/exec"
	"github.com/tagma-db/tagma/internal/host/local"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/readindex"
)

const (
	// MaxCost bounds what the unordered reads of one round cost together, in rows that they pass, or
	// every 64 bytes of a row: some tens of milliseconds. A read that alone costs more is refused, and
	// its client has it ordered. One that comes after others have used it up is to come again.
	MaxCost = 1 << 18
	// readReserve is what a client's reads may cost in a round whose budget others have used up.
	readReserve = 1 << 12
	// maxContendedScan is how many rows an unordered read may pass beside other clients. Pages fit.
	// A longer scan is ordered, so that it stalls all replicas at once and not one after the other.
	maxContendedScan = 3 << 14
)

// Server answers the unordered reads of one replica. It is not safe for concurrent use.
type Server struct {
	x        *exec.Executor
	accounts *local.Accounts
	source   changes.Source // nil unless the machine is the key-value store

	left     int                     // what reads may still cost in this round
	reserved map[auth.PublicKey]bool // the listed clients that have had their readReserve in this round

	index readindex.Index // see currentIndex
	jumps uint64          // exec.Position.Jumps of the state that index describes
}

// New returns the Server of an Executor's state, at the start of a round. With a source, indexed reads see the past.
func New(x *exec.Executor, accounts *local.Accounts, source changes.Source) *Server {
	return &Server{x: x, accounts: accounts, source: source, left: MaxCost}
}

// BeginRound renews the budget.
func (s *Server) BeginRound() { s.left, s.reserved = MaxCost, nil }

// Executed must follow each slot, before the next read.
func (s *Server) Executed(r *exec.Report) {
	index := s.currentIndex()
	for _, hash := range r.Touched {
		index.Wrote(hash)
	}
	index.EndSlot(s.x.Position().Seq, s.inspect)
}

// chargeQuery takes the cost of a listing from the round's budget, and reports it.
func (s *Server) chargeQuery(client auth.PublicKey, cost int) {
	s.left -= cost
	s.accounts.Charge(client, exec.ExtraWork(cost, 1, 0))
}

// reserveReads tops up a spent budget, once in a round for each client. Otherwise one client's
// scan would make all reads that waited with it at the barrier come again.
func (s *Server) reserveReads(client auth.PublicKey) {
	if s.left >= readReserve || s.reserved[client] {
		return
	}
	if s.reserved == nil {
		s.reserved = map[auth.PublicKey]bool{}
	}
	s.left, s.reserved[client] = readReserve, true
}

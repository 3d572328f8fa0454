package group

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// This file slows down the writers of keyspaces that are moving to another group, so that the move can finish.
//
// The source group keeps serving while it sends its rows in pages (source.go), and must send again whatever is
// written meanwhile. It can "seal", that is stop serving and hand over, only when this backlog is small. A
// client that writes faster than the copy would prevent that for ever. Throttling all writers alike, as
// protocol 2 does, lets that one client stall all others. So the source keeps accounts:
//
//  1. Writers share a credit of 32 pages, the "allowance". Bytes that they add use it up. Writes that are never
//     held back, such as deletes and expiry, are free (see Bill).
//  2. Beyond the credit, the bytes become the debt of that client key in that keyspace, up to 32 pages for each
//     debt. While the client owes more than a quarter of a page, its requests that would grow the keyspace are
//     refused, and it retries them. Once all debts together exceed 128 pages, any debt has that effect.
//  3. Each page that the target acknowledges repays half its size, spread over the debts in turn. The rest
//     refills the credit. Heavy writers are thus held to about half the speed of the copy.
//  4. The source cancels a move that cannot finish: if no page is acknowledged for 5 minutes, or for 30 s while
//     writers are throttled (both longer if pages have been slow); if 128 pages have not shrunk the backlog; or
//     if the debts exceed 1,024 pages.
//
// For example, pages have 1 MiB and the credit is used up. Client A adds 1 MiB, and client B 1 KiB. B owes less
// than 256 KiB and goes on writing, while A waits. The next acknowledged page repays 512 KiB, which clears B's
// debt and leaves A with 513 KiB. After one more page, A may write again.
//
// See docs/internals/protocol/moves.md.

const (
	stallLimit = 300_000 // ms without an acknowledgement, after which a move is cancelled
	patience   = 4       // a timeout is at least this many times the longest wait for an acknowledgement
	maxOwed    = 32      // times the allowance, which all debts may reach before a move is cancelled
	minPayment = 64      // bytes; it bounds the debts that one page repays
)

// pace is the source's account of a move from protocol 3 on. Once the shared credit is
// used up, each client runs a debt in each keyspace for what it adds there, and waits
// only for that debt to be repaid.
type pace struct {
	move uint64 // the number of the move that the other fields describe

	owed   int64  // the sum of all debts
	cursor []byte // the debt to be repaid next

	ackedAt int64 // running time of the last acknowledgement, or of the start
	longest int64 // the longest wait for an acknowledgement so far, in ms

	lowest   int64  // the smallest backlog since the scan ended, to within a page; 0: none yet
	lowestAt uint64 // transfer.bytes at that time

	spare codec.Spare
}

func (p *pace) Code(c *codec.Coder) {
	codec.Numbers(c, &p.move, &p.lowestAt)
	codec.Numbers(c, &p.owed, &p.ackedAt, &p.longest, &p.lowest)
	c.Bytes(&p.cursor, maxKey)
	p.spare.Code(c)
}

// paced reports whether s.pace is about the current move.
func (s *State) paced() bool { return s.has(protocol.PacedMoves) && s.pace.move == s.Status.Move }

func debtKey(keyspace []byte, client auth.PublicKey) []byte {
	hash := sha256.Sum256(keyspace)
	return slices.Concat([]byte{rowDebt}, hash[:], client[:])
}

func readDebt(e *Env, key []byte) int64 {
	if raw, ok := e.Control.Get(key); ok {
		return int64(binary.BigEndian.Uint64(raw))
	}
	return 0
}

func (s *State) changeDebt(e *Env, key []byte, from, to int64) {
	if s.pace.owed += to - from; to > 0 {
		e.Control.Set(key, binary.BigEndian.AppendUint64(nil, uint64(to)))
	} else {
		e.Control.Delete(key)
	}
}

// freeDebt is what a client may owe without waiting, so that light writers never do.
func (s *State) freeDebt() int64 {
	if s.pace.owed > overdraft*s.allowance() {
		return 0
	}
	return s.Policy.Settings.PageBytes / 4
}

// Copies reports whether a keyspace is being sent to another group, and is still served.
func (s *State) Copies(keyspace []byte) bool {
	return s.Status.Phase == directory.Sending && s.Orders.Move.Ranges.Has(directory.Position(keyspace))
}

// Bill charges a client with what execute writes to a keyspace. Other writes are free:
// those of requests that Delays does not hold back, and those of expiry.
func (s *State) Bill(keyspace []byte, client auth.PublicKey, execute func()) {
	s.slot.payer = debtKey(keyspace, client)
	execute()
	s.slot.payer = nil
}

// charge takes bytes from the shared credit, and the rest as the payer's debt.
func (s *State) charge(e *Env, payer []byte, size int64) {
	if payer == nil || size <= 0 {
		return
	}
	shared := min(size, s.move.credit)
	if s.move.credit -= shared; size > shared {
		debt := readDebt(e, payer)
		s.changeDebt(e, payer, debt, min(debt+size-shared, s.allowance()))
	}
}

// repay lowers the debts in turn by equal payments, and returns what is left of amount.
func (s *State) repay(e *Env, amount int64) int64 {
	payment := max(s.Policy.Settings.PageBytes/16, minPayment)
	for p := &s.pace; s.paced() && amount > 0 && p.owed > 0; {
		var key []byte
		e.Control.Scan(append([]byte{rowDebt}, p.cursor...), []byte{rowDebt + 1}, func(first, _ []byte) bool {
			key = bytes.Clone(first)
			return false
		})
		if key == nil && p.cursor == nil {
			break // the rows could not be read, and the replica stops
		}
		if p.cursor = nil; key != nil {
			debt := readDebt(e, key)
			paid := min(debt, amount, payment)
			s.changeDebt(e, key, debt, debt-paid)
			amount, p.cursor = amount-max(paid, minPayment), append(key[1:], 0)
		}
	}
	return max(amount, 0)
}

// startPace opens the accounts of the current move unless they are open. It also does so for a move that began
// under protocol 2, before an upgrade.
func (s *State) startPace(e *Env) {
	if s.has(protocol.PacedMoves) && !s.paced() {
		s.pace, s.slot.Touched = pace{move: s.Status.Move, ackedAt: s.running(e)}, true
		s.move.credit = max(s.move.credit, 0)
	}
}

// notePace records the progress of the slot.
func (s *State) notePace(e *Env) {
	p, now := &s.pace, s.running(e)
	if !s.paced() || !s.slot.Touched {
		return
	}
	if s.slot.acked {
		p.ackedAt, p.longest = now, max(p.longest, now-p.ackedAt)
		if backlog := s.move.backlog(); s.move.scanned && (p.lowest == 0 || backlog <= p.lowest-s.Policy.Settings.PageBytes) {
			p.lowest, p.lowestAt = backlog, s.move.bytes
		}
	}
	e.Control.Set([]byte{rowPace}, codec.Encode(p))
}

// copiedInVain returns the bytes that were acknowledged since the backlog last fell.
func (s *State) copiedInVain() int64 {
	if s.pace.lowest == 0 {
		return 0
	}
	return int64(s.move.bytes - s.pace.lowestAt)
}

// outrun reports whether writes that the source cannot hold back keep it from sealing.
func (s *State) outrun() bool {
	return s.paced() && (s.copiedInVain() > overdraft*s.allowance() || s.pace.owed > maxOwed*s.allowance())
}

// deadline returns the running time at which the source cancels unless a page is
// acknowledged, or 0. A slow move has shown how long its pages take, and gets more time.
func (s *State) deadline() (at int64) {
	var usual int64
	if s.paced() {
		usual = patience*s.pace.longest + s.Policy.PagePause()
		at = s.pace.ackedAt + max(stallLimit, usual)
	}
	if throttled := s.move.throttledAt + max(throttleLimit, usual); s.move.throttledAt != 0 && (at == 0 || throttled < at) {
		return throttled
	}
	return at
}

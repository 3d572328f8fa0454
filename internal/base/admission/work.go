package admission

import (
	"slices"
	"time"
)

const (
	// A cost unit counts for the time that it took, within these bounds. The lower covers work in
	// the background, and the upper keeps a stall of the process from being charged to a client.
	minUnitTime = 150 * time.Nanosecond
	maxUnitTime = 5 * time.Microsecond

	// freeWork is the debt, or the expected work, for which no client waits. Short calls are thus never held back.
	freeWork = 10 * time.Millisecond
	// aloneAfter is the time without a call of another client. One that calls rarely must not find a queue of scans.
	// So a client whose calls under way have piled up a debt of maxHeadStart also has one request at a time for
	// as long (TestCheapCallsPrepareNoSecondBurst).
	aloneAfter = time.Minute
)

// work is the part of an account for what only execution reveals: the scans and long results of a
// client's calls, which are its requests, reads and proofs. The hosts report it afterwards.
type work struct {
	calledAt time.Time     // of the last call or answer
	paidAt   time.Time     // until then the client is in debt
	expected time.Duration // of its next call, judging by the recent ones
	doneAt   time.Time     // by then the calls under way should be answered
	burstAt  time.Time     // when its work last piled up
}

// call counts a call at its expected time, and as much again for ordering it. A call that is never
// answered thus holds back the next only briefly.
func (w *work) call(now time.Time) {
	w.expected -= w.expected / 8
	w.calledAt, w.doneAt = now, later(w.doneAt, now).Add(2*w.expected)
}

// answer undoes call.
func (w *work) answer(now time.Time) { w.calledAt, w.doneAt = now, w.doneAt.Add(-2*w.expected) }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// yieldsTo reports whether y is calling and has less debt than x. It may have been unable to call
// during x's last piece of work.
func (x *account) yieldsTo(y *account, now time.Time) bool {
	return y.paidAt.Before(x.paidAt) && (now.Sub(y.calledAt) <= competeFor+x.expected || y.competes(now))
}

// admitsWork reports whether a client's next call may begin, as far as its work decides.
func (s *shares) admitsWork(client Key, now time.Time) bool {
	x := s.accounts[client]
	if x == nil {
		return true
	}
	owes := x.paidAt.Sub(now) > freeWork && slices.ContainsFunc(s.recent, func(y *account) bool { return x.yieldsTo(y, now) })
	busy := x.doneAt.Sub(now) > freeWork && s.hasRival(x, now)
	return !owes && !busy
}

// limitsBurst reports whether a client's next request must wait for the answer to its last one.
// Cheap calls lower the expected work, so without this rule they could prepare burst after burst.
func (s *shares) limitsBurst(x *account, now time.Time) bool {
	return x.inFlight > 0 && now.Sub(x.burstAt) < aloneAfter && s.hasRival(x, now)
}

// hasRival reports whether another client has called within aloneAfter.
func (s *shares) hasRival(x *account, now time.Time) bool {
	return slices.ContainsFunc(s.recent, func(y *account) bool { return y != x && now.Sub(y.calledAt) < aloneAfter })
}

// charge counts work that has just ended, and that took at most elapsed. The client owes that time.
// Beside a client without debt it owes more, so that all debtors together leave half of the time free.
func (s *shares) charge(client Key, units int, elapsed time.Duration, now time.Time) {
	x := s.accounts[client]
	if x == nil {
		return
	}
	took := min(max(elapsed, time.Duration(units)*minUnitTime), time.Duration(units)*maxUnitTime, maxDebt)
	began := now.Add(-took)
	x.expected = max(x.expected, took)
	var earlier, forDebtors time.Duration
	lightRival := false
	for _, y := range s.recent {
		debtor := y != x && y.paidAt.Sub(began) > freeWork/2
		if debtor {
			forDebtors += 2 * took
		}
		if x.yieldsTo(y, now) { // time that nobody else wanted does not add up
			earlier, lightRival = max(x.paidAt.Sub(began), 0), lightRival || !debtor
		}
	}
	if earlier-took > maxHeadStart {
		x.burstAt = now
	}
	debt := earlier + took
	if lightRival {
		debt += forDebtors
	}
	x.paidAt = later(x.paidAt, now.Add(min(debt, maxDebt)))
}

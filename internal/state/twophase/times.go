package twophase

// This file gives all parts of a transaction one time, so that a read at a past time has all of them or none [I23].
//
// Each keyspace applies a decision in a slot of its own, by its own group's clock. If it dated its writes by that
// slot, a reader at a second between two such slots would see half of the transaction. So from protocol 9 on:
//
//  1. A vote carries the second of its keyspace, which package kv keeps.
//  2. The decision carries the latest second of all parts. Each part dates its writes with that.
//  3. A reader waits until agreed time has reached its second, so that no later vote is before it. It then waits
//     for the parts whose votes are before it, because their decision may be too.
//
// For example, a votes at second 7 and b at 8. A reader at 8 waits in a, and then finds that the writes are
// dated 8 in both, which is not before its time. A reader at 9 waits in both, and sees both.
//
// A part that was prepared under an earlier protocol has the second 0. The decision is then "undated" too, and
// each part takes its keyspace's time.

// maxSecond is later than any that a vote can have.
const maxSecond = maxDeadline / 1000

// dated reports whether a notice of this kind may carry a second.
func (k Kind) dated() bool {
	plain := k.Plain()
	return plain == VoteThen || plain == VoteElse || plain == CommitThen || plain == CommitElse
}

// laterSecond joins the seconds of two votes.
func laterSecond(a, b int64) int64 {
	if a == 0 || b == 0 {
		return 0
	}
	return max(a, b)
}

// AdmitPast is Admit for a read at a second that agreed time has reached. It urges the parts for which the
// read must wait, and also returns the number of records that it has passed. l may be nil.
func (l *Ledger) AdmitPast(second int64) (admitted bool, rows int) {
	if l == nil || l.prepared == 0 {
		return true, 0
	}
	var earlier []*record
	end := ID{Deadline: min(second, maxSecond)*1000 + Window} // a part with a later deadline was prepared after that second
	l.Rows.Scan([]byte{rowRecord}, end.key(rowRecord), func(key, value []byte) bool {
		if r := l.decodeRecord(idOf(key), value); r.stage != announcing && r.second < second {
			earlier = append(earlier, r)
		}
		rows++
		return len(earlier) < urgeStep
	})
	for _, r := range earlier {
		if l.urges() && l.elapsed(r.since, Patience) {
			l.urge(r)
		}
	}
	l.waited = l.waited || len(earlier) > 0
	return len(earlier) == 0, rows
}

package host

import (
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// timeShare lets a replica serve its state faster than serveRate.
//
// That rate is safe on any hardware, but a busy replica would need nine hours for 100 GiB. So it is only the
// minimum. The replica also answers a fetch if the fetcher has not used up its share of the node's time:
//
//  1. Each answer is charged for the time that reading and encoding it took, and for the time that the links to the
//     fetcher have waited for the network since the last one.
//  2. While the node serves clients, flow.Copies gives all backups a quarter of its time, and replicas half.
//  3. A member needs nobody's consent to fetch, and a faulty one would do so for ever. So it gets only memberCopies
//     times the size of the store in this way, and regains that at the minimum rate.
//
// For example, an answer of 256 KiB takes 1 ms to read, and 2 ms on a link of 1 Gbit/s. A new member
// then gets 40 MiB/s from each busy replica. On a link of 10 Mbit/s, the minimum rate alone applies.
type timeShare struct {
	extraBytes [quorum.MaxN]int64          // by seat: sent beyond the minimum rate, and not yet regained
	holders    [quorum.MaxN]auth.PublicKey // who has had those bytes
}

const memberCopies = 3

func (t *timeShare) forgive(ticks message.Ticks) {
	for i := range t.extraBytes {
		t.extraBytes[i] = max(t.extraBytes[i]-int64(ticks)*(serveRate/serveShare), 0)
	}
}

// hasTimeFor reports whether a fetch may be answered beyond the minimum rate.
func (s *serving) hasTimeFor(q fetch) bool {
	if s.copies.Meter == nil || s.copies.OwesTime(s.copyTo(q.from)) {
		return false
	}
	return q.guest != nil || s.share.extraBytes[q.from]+serveBurst <= memberCopies*s.state.Rows.FileBytes()
}

// chargeTime follows an answer that has taken some time to make.
func (s *serving) chargeTime(q fetch, micros int64) {
	if s.copies.Meter == nil {
		return
	}
	key := q.guest
	if key == nil {
		key = &q.in.Members[q.from]
	}
	if s.share.holders[q.from] != *key { // or a faulty member could slow down its own replacement
		s.share.holders[q.from], s.share.extraBytes[q.from] = *key, 0
	}
	s.copies.ChargeTime(s.copyTo(q.from), micros+s.copies.TakeLinkMicros(*key), q.from != backupSeat)
}

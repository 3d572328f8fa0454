package kv

import (
	"encoding/binary"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/state/twophase"
)

// From protocol version 9 on, a keyspace has a time of its own, in seconds: agreed time, or the latest second that
// it has used if that is later. It dates ordinary writes, timestamps and votes (docs/internals/protocol/timestamps.md).
//
// All parts of a transaction date their writes with the latest of their votes. That may be after this group's agreed
// time, and a put that replaces such a write must not be dated before it. So every decision raises the keyspace's
// time, also where the part has only read. For example, a decision of second 12 arrives at agreed time 10.
// Puts are then dated 12 until agreed time reaches 13.
//
// The time is in the timeline's row (timestamps.go), which splits, moves and backups copy.
//
// The invariant: a version is never dated after its revision's timestamp, and only a part's is dated before it.

// maxLeadMillis is how far a decision can put a keyspace's time ahead of agreed time. A part is accepted only while
// its deadline is that near. A longer lead comes from the backup of a cluster whose clocks were ahead.
const maxLeadMillis = twophase.Window

// usedTime is what a write needs of the timeline, without decoding all of it.
type usedTime struct {
	read    bool
	stamped int64 // the second of the newest timestamp
	decided int64 // timeline.decided
	settled bool  // the row exists, and no loss is open
}

func usedTimeOf(value []byte) usedTime {
	if value == nil {
		return usedTime{read: true}
	}
	u := usedTime{read: true, stamped: int64(binary.BigEndian.Uint64(value)), settled: binary.BigEndian.Uint64(value[8:]) == 0}
	if _, tail := splitTimeline(value); tail != nil {
		u.decided = int64(binary.BigEndian.Uint64(tail))
	}
	return u
}

// keyspaceSecond returns the keyspace's time. It reads the timeline once per operation.
func (s *store) keyspaceSecond() int64 {
	if !s.used.read {
		s.used = usedTimeOf(s.storedTimeline())
	}
	return max(s.clock().Call/1000, s.used.stamped, s.used.decided)
}

// voteSecond returns the time of a part's vote, or 0 before protocol version 9. A long lead stays in its
// keyspace, which refuses those times, and does not spread to the others.
func (s *store) voteSecond() int64 {
	if !protocol.Has(s.protocol, protocol.KeyspaceTimes) {
		return 0
	}
	second, agreed := s.keyspaceSecond(), s.clock().Call
	if 1000*second-agreed > maxLeadMillis {
		second = agreed / 1000
	}
	return max(second, 1)
}

// takeDecision precedes the writes of a part, if it has any. second is 0 for an undated decision.
func (s *store) takeDecision(second int64) {
	if !protocol.Has(s.protocol, protocol.KeyspaceTimes) {
		return
	}
	s.decisionSecond = second
	own := s.keyspaceSecond()
	if second != 0 && second <= own {
		return
	}
	t := s.currentTimeline(s.storedTimeline(), s.head, s.clock())
	if second == 0 {
		t.undated = own
	} else {
		t.decided = second
	}
	s.writeTimeline(t.encode())
}

package kv

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
)

const (
	opGetHistory = 37

	maxDated = 1024 // revisions of one GetHistory
)

// GetHistory reads what a keyspace knows about its history, and translates between times and
// revisions. Every user may send it. It needs protocol version 8. To read a keyspace as it was
// at some time, use Client.RevisionAt of package client, which also checks the group's clock.
type GetHistory struct {
	At        int64   // unless 0, a time to resolve, in seconds since 1970
	Revisions []int64 // to date: ascending, and at most 1,024
}

// HistoryReply answers GetHistory. Its times are in seconds since 1970, by the group's clock.
type HistoryReply struct {
	Compacted int64 // the lowest revision that can be read; 0 before the first compaction
	// Generation rises with each restore and each recovery that may have lost writes, to the revision to
	// which that has jumped. It is 0 before the first. A shard's children inherit it.
	Generation int64
	// Splits has the last revision of each of a shard's ancestors, from the root on. An entry is 0 if
	// that ancestor split before protocol version 8.
	Splits []int64
	// Seconds has the time of each of GetHistory.Revisions, or 0 if that is unknown or compacted.
	Seconds []int64

	Oldest int64 // the first time that resolves; 0 if none does yet
	Next   int64 // the first from At on that does, and so At itself unless that is refused; 0 if none does yet
	// Revision has all changes from before At, and none from At or later. It is 0 if that is
	// true of the present revision, or if At is refused.
	Revision int64
}

// Encode implements Op.
func (op GetHistory) Encode() []byte { return encoded(op) }

func (op GetHistory) encode(w *wire.Writer) {
	w.U8(opGetHistory)
	w.I64(op.At)
	encodeNumbers(w, op.Revisions)
}

func (d *decoder) getHistory() Op {
	op := GetHistory{At: d.I64(), Revisions: d.numbers(maxDated)}
	if op.At < 0 || !slices.IsSorted(op.Revisions) {
		d.Fail()
	}
	return op
}

func (r HistoryReply) encode(w *wire.Writer) {
	w.U8(opGetHistory)
	w.I64(r.Compacted)
	w.I64(r.Generation)
	encodeNumbers(w, r.Splits)
	encodeNumbers(w, r.Seconds)
	w.I64(r.Oldest)
	w.I64(r.Next)
	w.I64(r.Revision)
}

func (d *decoder) historyReply() Reply {
	return HistoryReply{Compacted: d.I64(), Generation: d.I64(), Splits: d.numbers(shard.MaxDepth), Seconds: d.numbers(maxDated),
		Oldest: d.I64(), Next: d.I64(), Revision: d.I64()}
}

func encodeNumbers(w *wire.Writer, list []int64) {
	w.U16(uint16(len(list)))
	for _, n := range list {
		w.I64(n)
	}
}

func (d *decoder) numbers(most int) (list []int64) {
	for range d.Count(most, 8) {
		list = append(list, d.I64())
	}
	return list
}

// getHistory does not depend on how far the sweep has come, nor on the time.
func (s *store) getHistory(op GetHistory) HistoryReply {
	l := s.lineage()
	reply := HistoryReply{Compacted: max(s.compacted, 0), Generation: l.generation, Seconds: s.secondsOf(op.Revisions)}
	if h, ok := s.header(); ok && h.Depth > 0 {
		reply.Splits = l.upTo(h.Depth, 0).splits
	}
	t := timelineOf(s.storedTimeline(), s.head, clocks{since: s.clock().since})
	t.endLoss(maxSecond)
	lost, _ := s.stampBelow(s.compacted)
	reply.Oldest = t.firstKnown(lost.second + 1)
	if op.At == 0 {
		return reply
	}
	if reply.Next = t.firstKnown(max(op.At, lost.second+1)); reply.Next == op.At && op.At <= t.newest.second {
		first, _ := s.firstStamp(op.At)
		reply.Revision = first.revision
	}
	return reply
}

// firstKnown returns the first second from a given one on that is in no blind span, or 0.
func (t *timeline) firstKnown(second int64) int64 {
	for _, b := range t.blind {
		if b.from <= second && second <= b.to {
			second = b.to + 1
		}
	}
	if second > maxSecond {
		return 0
	}
	return second
}

// secondsOf dates ascending revisions. It steps over a few timestamps between two of them, and otherwise seeks.
func (s *store) secondsOf(revisions []int64) []int64 {
	if len(revisions) == 0 {
		return nil
	}
	seconds := make([]int64, len(revisions))
	i := len(revisions) - 1
	for i >= 0 && revisions[i] > s.revision {
		i--
	}
	wanted := func() bool { return i >= 0 && revisions[i] >= s.compacted }
	for seek := true; seek && wanted(); {
		idle := 0
		s.rows.ScanBack([]byte{tagStamp}, stampKey(revisions[i]), func(key, value []byte) bool {
			x := decodeStamp(key, value)
			for idle++; wanted() && revisions[i] > x.revision; i-- {
				seconds[i], idle = x.second, 0
			}
			return idle < patience && wanted()
		})
		seek = idle == patience
	}
	return seconds
}

package kv

import (
	"cmp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/machine"
)

const (
	opGetHistory   = 37
	opFinalHistory = 94 // a GetHistory with Final

	maxDated = 1024 // revisions of one GetHistory
)

// GetHistory reads what a keyspace knows about its history, and translates between times and
// revisions. Every user may send it. It needs protocol version 8. To read a keyspace as it was
// at some time, use Client.MomentAt of package client.
type GetHistory struct {
	At        int64   // unless 0, a time to resolve, in seconds since 1970
	Revisions []int64 // to date: ascending, and at most 1,024
	// Final asks for an answer for At that no later write can change. It waits for the transactions
	// across keyspaces that may be dated before At. It needs At, and protocol version 9.
	Final bool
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
	// SplitMillis has the time of each of those splits in milliseconds, or 0 for one before protocol version 9.
	// It comes only with Final.
	SplitMillis []int64
	// Seconds has the time of each of GetHistory.Revisions, or 0 if that is unknown or compacted.
	Seconds []int64

	Oldest int64 // the first time that resolves; 0 if none does yet
	Next   int64 // the first from At on that does, and so At itself unless that is refused; 0 if none does yet
	// Revision has all changes from before At, and none from At or later. It is 0 if that is
	// true of the present revision, or if At is refused.
	Revision int64

	Final *Finality // nil unless it was asked for
}

// Finality says whether the answer for a time is final. If so, and the time is not refused, HistoryReply.Revision is never 0.
type Finality struct {
	// EarlyMillis is how far agreed time is before At. Unless it is 0, the answer is not final. Agreed time
	// stands still in an idle group, so ask again in an ordered request.
	EarlyMillis int64
	// Whole says that all changes from At on are dated under protocol version 9. If that holds in every keyspace
	// of a transaction, reads with Range.Before have all of it or none.
	Whole bool
}

// Encode implements Op.
func (op GetHistory) Encode() []byte { return encoded(op) }

func (op GetHistory) encode(w *wire.Writer) {
	w.U8(historyCode(op.Final))
	w.I64(op.At)
	encodeNumbers(w, op.Revisions)
}

func historyCode(final bool) uint8 {
	if final {
		return opFinalHistory
	}
	return opGetHistory
}

func (d *decoder) getHistory(code uint8) Op {
	op := GetHistory{At: d.I64(), Revisions: d.numbers(maxDated), Final: code == opFinalHistory}
	lacksTime := op.Final && op.At == 0
	if op.At < 0 || lacksTime || !slices.IsSorted(op.Revisions) {
		d.Fail()
	}
	return op
}

func (r HistoryReply) encode(w *wire.Writer) {
	w.U8(historyCode(r.Final != nil))
	w.I64(r.Compacted)
	w.I64(r.Generation)
	encodeNumbers(w, r.Splits)
	encodeNumbers(w, r.Seconds)
	w.I64(r.Oldest)
	w.I64(r.Next)
	w.I64(r.Revision)
	if r.Final != nil {
		w.I64(r.Final.EarlyMillis)
		w.Bool(r.Final.Whole)
		encodeNumbers(w, r.SplitMillis)
	}
}

func (d *decoder) historyReply(code uint8) Reply {
	reply := HistoryReply{Compacted: d.I64(), Generation: d.I64(), Splits: d.numbers(shard.MaxDepth), Seconds: d.numbers(maxDated),
		Oldest: d.I64(), Next: d.I64(), Revision: d.I64()}
	if code == opFinalHistory {
		reply.Final = &Finality{EarlyMillis: d.I64(), Whole: d.Bool()}
		reply.SplitMillis = d.numbers(shard.MaxDepth)
	}
	return reply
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
		l = l.upTo(h.Depth, 0, 0)
		if reply.Splits = l.splits; op.Final {
			reply.SplitMillis = l.millis
		}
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

// finalHistory answers a GetHistory with Final. A final answer does not depend on later writes, so replicas
// that have executed different slots give the same.
func (s *store) finalHistory(op GetHistory) (Reply, Code) {
	reply := s.getHistory(op)
	reply.Final = &Finality{EarlyMillis: max(1000*min(op.At, maxSecond)-s.clock().Call, 0)}
	if reply.Final.EarlyMillis > 0 || reply.Next != op.At {
		return reply, CodeOK
	}
	admitted, rows := twophase.Of(s.rows, false).AdmitPast(op.At)
	machine.Pay(s.rows, patience+rows)
	if !admitted {
		return nil, CodeConflict // which the replica discards, as after waits
	}
	reply.Revision = cmp.Or(reply.Revision, s.revision)
	reply.Final.Whole = op.At > s.currentTimeline(s.storedTimeline(), s.head, s.clock()).undated
	return reply, CodeOK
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

func (op GetHistory) run(s *store) (Reply, Code) {
	if op.Final {
		return s.finalHistory(op)
	}
	return s.getHistory(op), CodeOK
}

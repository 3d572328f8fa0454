package kv

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// A recovery that may have lost writes skips the revisions that they could have had. From
// protocol version 3 on, whoever asks for one of those gets CodeCompacted, while the history
// before them stays readable. Earlier versions keep the row and ignore it.
//
//	gaps  62 → (last 8, next 8)…, ascending
const (
	opSkip  = 62
	tagGaps = 62

	maxGaps = 64 // beyond which the oldest two become one
)

var gapsKey = []byte{tagGaps}

// gap is the revisions strictly between last and next. Both have the same keys.
type gap struct{ last, next int64 }

// Skip advances the keyspace to a revision without a change. Reads of the revisions in
// between, and watches that have seen one, get CodeCompacted. It needs protocol version 3
// and, if authentication is enabled, the role root. It is answered with a CompactReply.
type Skip struct{ Revision int64 }

// Encode implements Op.
func (op Skip) Encode() []byte { return encoded(op) }

func (op Skip) encode(w *wire.Writer) {
	w.U8(opSkip)
	w.I64(op.Revision)
}

func (s *store) runSkip(op Skip) (Reply, Code) {
	switch {
	case op.Revision > maxRevision:
		return nil, CodeMalformed
	case op.Revision < s.revision:
		return nil, CodeOldRevision
	}
	s.unstamped = s.unchangedSinceStamp()
	s.skipTo(op.Revision)
	return CompactReply{}, CodeOK
}

var _ machine.Bumper = Machine{}

// Bump implements machine.Bumper.
func (Machine) Bump(rows machine.Rows, b machine.Bump) {
	before := readHead(rows)
	s := newStore(rows, before, machine.Call{Protocol: machine.ProtocolOf(rows)})
	next := int64(b.Next(uint64(s.revision)))
	records := protocol.Has(s.protocol, protocol.Timestamps) && next > s.revision && !s.onlyHead() // a deleted keyspace gets no row
	if records && (s.revision > 1 || s.shard != notAShard) {
		s.raiseGeneration(next)
	}
	if s.revision == 1 && protocol.Has(s.protocol, protocol.RevisionGaps) {
		return // Call.Floor covers it, and it can still take an import
	}
	if s.unstamped = !records; s.shard == splitShard {
		s.revision = next // a pointer has no history
	} else if b.Compact {
		s.revision = next
		_, _ = s.compact(Compact{Revision: next}) // refused only if it is compacted that far already
	} else {
		s.skipTo(next)
	}
	if s.commit(before); records {
		s.beginLoss(before.revision)
	}
}

// onlyHead reports whether the keyspace has no other row.
func (s *store) onlyHead() bool {
	only := true
	s.scan([]byte{tagHead + 1}, nil, func([]byte, func() []byte) bool {
		only = false
		return false
	})
	return only
}

func (s *store) readGaps() (gaps []gap) {
	value, _ := s.rows.Get(gapsKey)
	r := wire.NewReader(value)
	for r.Left() > 0 && r.Err() == nil {
		gaps = append(gaps, gap{r.I64(), r.I64()})
	}
	if r.Done() != nil {
		panic("kv: the row of skipped revisions is corrupt")
	}
	return gaps
}

func (s *store) skipTo(next int64) {
	if next > s.revision+1 {
		gaps := slices.DeleteFunc(s.readGaps(), func(g gap) bool { return g.next <= s.compacted })
		if gaps = append(gaps, gap{s.revision, next}); len(gaps) > maxGaps {
			gaps[1].last, gaps = gaps[0].last, gaps[1:]
		}
		var w wire.Writer
		for _, g := range gaps {
			w.I64(g.last)
			w.I64(g.next)
		}
		s.rows.Set(gapsKey, w.B)
	}
	s.revision = next
}

// belowFloor reports whether no key was ever written, unless a recovery has lost the writes.
func (s *store) belowFloor() bool {
	return s.revision == 1 && s.floor > 1 && protocol.Has(s.protocol, protocol.RevisionGaps)
}

// skipToFloor precedes the writes of operations that can no longer fail.
func (s *store) skipToFloor(ops []Op) {
	if s.belowFloor() && slices.ContainsFunc(ops, func(op Op) bool { _, puts := op.(Put); return puts }) {
		s.skipTo(s.floor)
	}
}

// skipped reports whether a revision lies in a gap. The operation must then fail with
// CodeCompacted, and its result names the end of the gap.
func (s *store) skipped(revision int64) bool {
	var gaps []gap
	switch {
	case !protocol.Has(s.protocol, protocol.RevisionGaps) || revision <= 1:
	case s.belowFloor():
		gaps = []gap{{1, s.floor}}
	case revision < s.revision:
		gaps = s.readGaps()
	}
	at := slices.IndexFunc(gaps, func(g gap) bool { return g.last < revision && revision < g.next })
	if at >= 0 {
		s.compacted = max(s.compacted, gaps[at].next)
	}
	return at >= 0
}

// resumesInGap is skipped for a watch that goes on at a revision, and so has seen the one
// before. A watch may also start where CodeCompacted tells it to, at the end of a gap.
func (s *store) resumesInGap(from int64) bool {
	compacted := s.compacted
	if from > 1 && s.skipped(from-1) && s.compacted > from {
		return true
	}
	s.compacted = compacted
	return false
}

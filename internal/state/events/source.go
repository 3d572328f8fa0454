package events

import (
	"slices"

	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/internal/state/eventrow"
	"github.com/tagma-db/tagma/machine"
)

// A subscription that starts further back than this must read first, as one of the key-value store must.
const (
	historyVersions = 1 << 13
	historyBytes    = 8 << 20
)

// SourceOf returns what the subscriptions to a machine's events need, or nil if it is no Publisher.
func SourceOf(m machine.Machine) changes.Source {
	if p, ok := m.(machine.Publisher); ok {
		return source{p, layoutOf(p), layoutOf(p).HeadKey()}
	}
	return nil
}

type source struct {
	publisher machine.Publisher
	log       eventrow.Log
	headKey   []byte
}

var _ changes.RowSource = source{}

func (s source) HeadKey() []byte { return s.headKey }

func (source) DecodeHead(value []byte) changes.Head {
	h := eventrow.DecodeHead(value)
	return changes.Head{Revision: int64(h.Version), Compacted: int64(h.Marked)}
}

func (s source) DecodeChange(key, value []byte) (changes.Event, bool) {
	e, ok := s.log.DecodeEvent(key, value)
	if !ok {
		return changes.Event{}, false
	}
	return changeOf(machine.Event(e)), true
}

func (s source) Authorize(rows machine.Rows, call machine.Call, ranges []changes.Span, _ bool) (changes.Grant, []byte, bool) {
	q, ok := DecodeQuery(call.Op)
	if !ok || !Handles(s.publisher, call) {
		return changes.Grant{}, Answer{Status: Malformed}.Encode(), false
	}
	consulted := &consultedRows{rows: rows}
	a := judge(s.publisher, consulted, call, q)
	if a.Status != OK || consulted.cost > maxConsultedCost { // the follower of a costly rule polls, and pays for that as a reader
		return changes.Grant{}, a.Encode(), false
	}
	return changes.Grant{Spans: changes.Intersect(ranges, q.Spans()), From: int64(q.From), Consulted: consulted.spans()}, a.Encode(), true
}

// History also refuses to cross a gap. Replicas on its two sides would vouch for the versions within it.
func (s source) History(rows machine.Rows, _ machine.Call, from int64, _ bool, o changes.Observer) bool {
	head, first := s.log.Head(rows), uint64(from)
	crosses := func(g eventrow.Gap) bool { return first <= g.Next }
	if first < head.First || head.Version >= first+historyVersions || slices.ContainsFunc(s.log.Gaps(rows), crosses) {
		return false
	}
	room := historyBytes
	scan(s.log, rows, first, head.Version, func(e machine.Event) bool {
		change := changeOf(e)
		if selected, _ := o.Selects(change.Pair.Mod, change.Pair.Key); selected {
			o.Changed(change)
		}
		room -= len(e.Topic) + len(e.Value)
		return room >= 0
	})
	return room >= 0
}

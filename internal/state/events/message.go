package events

import (
	"bytes"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/changes"
	"github.com/tagma-db/tagma/machine"
)

// prefix begins every operation of this package, and every answer to one. An answer without it is the machine's own.
const prefix = "\xffevents 1"

const (
	opQuery = 1 + iota
	opVersionedRead
)

const (
	// MaxTopics bounds the topics of one Query, which then fits into the opening of a subscription.
	MaxTopics = 128
	// MaxPosition is above every position.
	MaxPosition = 1 << 62
)

// Query asks for the events of some topics from one position to another. It is answered with as many as fit into a page.
type Query struct {
	From   uint64   // 0 asks for no events, and for the present version as Answer.Through
	To     uint64   // below From, it only checks that the caller may follow from there
	Topics []string // ascending and distinct; 1 to MaxTopics, each of 1 to machine.MaxTopicBytes bytes
}

// Encode returns the operation.
func (q Query) Encode() []byte {
	w := wire.Writer{B: append([]byte(prefix), opQuery)}
	w.U64(q.From)
	w.U64(q.To)
	w.U16(uint16(len(q.Topics)))
	for _, topic := range q.Topics {
		w.Bytes([]byte(topic))
	}
	return w.B
}

// DecodeQuery is the inverse of Encode. It reports false unless the query is within its bounds.
func DecodeQuery(op []byte) (q Query, ok bool) {
	body, ok := bytes.CutPrefix(op, append([]byte(prefix), opQuery))
	r := wire.NewReader(body)
	q.From, q.To = r.U64(), r.U64()
	last := ""
	for range r.Count(MaxTopics, 4) {
		topic := string(r.Bytes(machine.MaxTopicBytes))
		ok, last, q.Topics = ok && topic > last, topic, append(q.Topics, topic)
	}
	return q, ok && r.Done() == nil && len(q.Topics) > 0 && max(q.From, q.To) <= MaxPosition
}

// Spans returns the topics as the merged ranges of a subscription.
func (q Query) Spans() []changes.Span {
	spans := make([]changes.Span, len(q.Topics))
	for i, topic := range q.Topics {
		spans[i] = changes.SpanOf([]byte(topic), nil)
	}
	return changes.Merge(spans)
}

// VersionedRead returns the operation that runs a read of the machine. Its Answer has the Result, and the version as Through.
func VersionedRead(op []byte) []byte { return append(append([]byte(prefix), opVersionedRead), op...) }

// Status is the outcome of an operation.
type Status uint8

// The values of Status.
const (
	OK        Status = iota
	Malformed        // or the operation of a VersionedRead is no read
	Refused          // the machine refuses the topic that is the Result
	Lost             // the history is compacted or replaced; a follower can go on after Through
	statusEnd
)

// Answer is the result of a Query or a VersionedRead.
type Answer struct {
	Status  Status
	Through uint64          // the version up to which the answer is complete
	Events  []machine.Event // ascending; at most pageEvents
	Result  []byte
}

const minEventBytes = 8 + 8 + 4 + 4

// Encode returns the result.
func (a Answer) Encode() []byte {
	size := len(prefix) + 1 + 8 + 4 + 2 + len(a.Result)
	for _, e := range a.Events {
		size += minEventBytes + len(e.Topic) + len(e.Value)
	}
	w := wire.Writer{B: append(make([]byte, 0, size), prefix...)}
	w.U8(uint8(a.Status))
	w.U64(a.Through)
	w.Bytes(a.Result)
	w.U16(uint16(len(a.Events)))
	for _, e := range a.Events {
		w.U64(e.Position)
		w.I64(e.Time)
		w.Bytes([]byte(e.Topic))
		w.Bytes(e.Value)
	}
	return w.B
}

// DecodeAnswer is the inverse of Encode. The answer aliases the result.
func DecodeAnswer(result []byte) (a Answer, ok bool) {
	body, ok := bytes.CutPrefix(result, []byte(prefix))
	r := wire.NewReader(body)
	a = Answer{Status: Status(r.U8()), Through: r.U64(), Result: r.Bytes(wire.MaxFrame)}
	for range r.Count(pageEvents, minEventBytes) {
		a.Events = append(a.Events, machine.Event{Position: r.U64(), Time: r.I64(),
			Topic: string(r.Bytes(machine.MaxTopicBytes)), Value: valueOf(r.Bytes(machine.MaxEventBytes))})
	}
	return a, ok && r.Done() == nil && a.Status < statusEnd && a.Through <= MaxPosition
}

// valueOf makes an empty value nil, as it is in a pushed event, and keeps a caller's append from reaching the next event.
func valueOf(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	return b[:len(b):len(b)]
}

// changeOf presents an event to a subscription.
func changeOf(e machine.Event) changes.Event {
	return changes.Event{Pair: changes.Pair{Key: []byte(e.Topic), Value: e.Value, Create: e.Time, Mod: int64(e.Position)}}
}

// EventOf returns the event that a subscription has delivered as a change.
func EventOf(c changes.Event) machine.Event {
	return machine.Event{Position: uint64(c.Pair.Mod), Time: c.Pair.Create, Topic: string(c.Pair.Key), Value: valueOf(c.Pair.Value)}
}

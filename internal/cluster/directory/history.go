package directory

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/machine"
)

// First bytes of the history's keys in a Store. They are no rows of the directory, so an
// event makes no new version and reaches no node outside group 0.
const (
	spaceEvents = FirstKey + 0x10 // kind | ID 8; alone: eventCounts
	spaceRings  = FirstKey + 0x11 // kind | place 8: the ID of the event that holds the place
)

// InHistory reports whether a key of a Store belongs to the history.
func InHistory(key []byte) bool { return key[0] == spaceEvents || key[0] == spaceRings }

// EventKind is what an Event is about. The history keeps the newest events of each kind,
// so a flood of one kind expires no other.
type EventKind uint8

// Kinds of events.
const (
	EventCommand  EventKind = iota // signed by operators
	EventNode                      // a node is added or removed, or gets another key or address
	EventHealth                    // a node goes down or returns, or its disk fills
	EventEviction                  // a node is evicted, or returns afterwards
	EventGroup                     // a group is created or retired, or changes a member
	EventMove
	EventSplit
	EventUpgrade
	EventBackup
	EventRecovery   // of a group, a keyspace or the cluster
	EventConviction // a node is convicted of lying, loses its seats for it, or the operators end that
)

var eventKindNames = []string{"command", "node", "health", "eviction", "group", "move", "split", "upgrade", "backup", "recovery", "conviction"}

// EventKindNames returns the names of all kinds, by kind.
func EventKindNames() []string { return slices.Clone(eventKindNames) }

func (k EventKind) String() string {
	if int(k) >= len(eventKindNames) {
		return "other" // of a later protocol version
	}
	return eventKindNames[k]
}

// Kept returns how many events of the kind the history holds.
func (k EventKind) Kept() uint64 {
	if k == EventCommand {
		return 4096
	}
	return 1024
}

// EventKinds is a set of kinds, with one bit for each. The empty set selects all.
type EventKinds uint64

const maxEventKinds = 64

func (s EventKinds) selects(k EventKind) bool { return s == 0 || s&(1<<k) != 0 }

// Bounds of an Event and an EventPage.
const (
	maxEventText    = 1 << 10
	maxEventCommand = 8 << 10
	maxEventSigners = 32

	// MaxEventsListed bounds the events of an EventPage.
	MaxEventsListed = 128
	maxEventPage    = 256 << 10 // bytes, which the last event may exceed
)

// Event is one entry of the cluster's history.
type Event struct {
	ID   uint64 // rises by one with each event, from 1
	Time int64  // agreed time of group 0
	Kind EventKind
	Text string // empty if Command is not
	// Command is an encoded Command. Readers put it into words, so that Command.String is
	// no part of the replicated state.
	Command []byte
	Refusal string     // why a command had no effect
	Signed  int        // how many operators have signed
	Signers []Operator // the first maxEventSigners of them, with the names that they had
	Spare   codec.Spare
}

// Code implements codec.Value.
func (e *Event) Code(c *codec.Coder) {
	codec.Numbers(c, &e.ID)
	codec.Numbers(c, &e.Time)
	codec.Enum(c, &e.Kind, maxEventKinds)
	c.String(&e.Text, maxEventText)
	c.Bytes(&e.Command, maxEventCommand)
	c.String(&e.Refusal, maxEventText)
	codec.Numbers(c, &e.Signed)
	codec.List(c, &e.Signers, maxEventSigners, func(o *Operator, c *codec.Coder) {
		codec.Hash(&o.Key, c)
		c.String(&o.Name, codec.MaxText)
	})
	e.Spare.Code(c)
}

type storedCommand struct{ Command }

func (x *storedCommand) Code(c *codec.Coder) { codec.Union(c, &x.Command, commands) }

// MayRecord reports whether the event is that of a proposal, or of another with the same command.
func (e *Event) MayRecord(p *Proposal) bool {
	digest := p.Digest()
	return slices.Equal(e.Command, codec.Encode(&storedCommand{p.Command})) || strings.Contains(e.Text, fmt.Sprintf("%x", digest[:]))
}

// Describe says what happened. The text may have several lines.
func (e *Event) Describe() string {
	var x storedCommand
	switch {
	case e.Command == nil:
		return e.Text
	case codec.Decode(e.Command, &x) != nil:
		return "A command that only a newer build of tagma can show."
	}
	return x.String()
}

// eventCounts is the row of how many events there have ever been, by kind.
type eventCounts []uint64

func (n *eventCounts) Code(c *codec.Coder) { codec.List(c, n, maxEventKinds, codec.Number) }

func readEventCounts(s Store) (counts eventCounts) {
	if raw, ok := s.Get([]byte{spaceEvents}); ok {
		codec.MustDecode(raw, &counts)
	}
	return counts
}

func eventKey(space byte, k EventKind, number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{space, byte(k)}, number)
}

func clipText(text string) string {
	if len(text) <= maxEventText {
		return text
	}
	return strings.ToValidUTF8(text[:maxEventText-3], "") + "..."
}

// appendEvents numbers and stores events. Each takes the place of the oldest of its kind.
func appendEvents(s Store, events []Event) {
	counts, last := readEventCounts(s), uint64(0)
	for _, n := range counts {
		last += n
	}
	for _, e := range events {
		last++
		e.ID, e.Text, e.Refusal = last, clipText(e.Text), clipText(e.Refusal)
		counts = append(counts, make([]uint64, max(0, int(e.Kind)+1-len(counts)))...)
		place := eventKey(spaceRings, e.Kind, counts[e.Kind]%e.Kind.Kept())
		if oldest, ok := s.Get(place); ok {
			s.Delete(eventKey(spaceEvents, e.Kind, binary.BigEndian.Uint64(oldest)))
		}
		s.Set(place, binary.BigEndian.AppendUint64(nil, e.ID))
		s.Set(eventKey(spaceEvents, e.Kind, e.ID), codec.Encode(&e))
		counts[e.Kind]++
	}
	s.Set([]byte{spaceEvents}, codec.Encode(&counts))
}

// EventQuery selects a page of the history.
type EventQuery struct {
	Kinds  EventKinds
	Before uint64 // only lower IDs; 0: from the newest
	Limit  int    // from 1 to MaxEventsListed
	Spare  codec.Spare
}

// Code implements codec.Value.
func (q *EventQuery) Code(c *codec.Coder) {
	codec.Numbers(c, &q.Kinds)
	codec.Numbers(c, &q.Before)
	codec.Numbers(c, &q.Limit)
	c.Require(q.Limit >= 1 && q.Limit <= MaxEventsListed)
	q.Spare.Code(c)
}

// EventPage answers an EventQuery.
type EventPage struct {
	Denied  bool    // the sender may not read the history
	Events  []Event // by descending ID
	More    bool    // older ones follow
	Expired uint64  // events of the selected kinds that the history no longer holds
	Spare   codec.Spare
}

// Code implements codec.Value.
func (p *EventPage) Code(c *codec.Coder) {
	c.Bools(&p.Denied, &p.More)
	codec.List(c, &p.Events, MaxEventsListed, (*Event).Code)
	c.Require(!p.More || len(p.Events) > 0)
	codec.Numbers(c, &p.Expired)
	p.Spare.Code(c)
}

// ReadEvents returns a page of the history in group 0's rows.
func ReadEvents(rows machine.Rows, q EventQuery) (p EventPage) {
	var keys [][]byte
	for i, count := range readEventCounts(rows) {
		k, left := EventKind(i), q.Limit+1
		if !q.Kinds.selects(k) {
			continue
		}
		p.Expired += count - min(count, k.Kept())
		rows.ScanBack(eventKey(spaceEvents, k, 0), eventKey(spaceEvents, k, cmp.Or(q.Before, ^uint64(0))), func(key, _ []byte) bool {
			keys, left = append(keys, slices.Clone(key)), left-1
			return left > 0
		})
	}
	slices.SortFunc(keys, func(a, b []byte) int { return slices.Compare(b[2:], a[2:]) })
	for size := 0; len(keys) > 0 && len(p.Events) < q.Limit && size < maxEventPage; keys = keys[1:] {
		var e Event
		raw, _ := rows.Get(keys[0]) // the scan has found it
		codec.MustDecode(raw, &e)
		p.Events, size = append(p.Events, e), size+len(raw)
	}
	p.More = len(keys) > 0
	return p
}

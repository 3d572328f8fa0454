package machine

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tagma-db/tagma/internal/state/eventrow"
)

// Publisher is a Machine whose clients follow its events with Client.Events. Replicas serve them from
// the machine's [EventLog]; Execute and Read never see those requests. They begin with the byte 0xff, so
// a Publisher's own operations must not. Events need protocol version 6.
//
// Version, Bump and Tombstone must call the log's methods of the same names, as must RestoreRow and
// FinishRestore of a [Restorer]. Otherwise a follower could take a replaced history for its own.
// A node refuses a Publisher that extends kv.Machine or is a [Splitter].
type Publisher interface {
	Reader
	Bumper
	Tombstoner
	// EventLog returns the log, which must be the same for the life of a cluster.
	EventLog() EventLog
	// MayFollow reports whether call.Principal may see the events of a topic, past ones included. Like
	// Read, it does not write, and call.Seq and call.Time are 0; call.Op is empty. It must be cheap, and
	// must not panic on any topic. Replicas ask again whenever a row that it has read changes.
	// Its answer can be a replicated result, so a new topic or rule needs a new version; see [Versioned].
	MayFollow(rows Rows, call Call, topic string) bool
}

// Event is one entry of an [EventLog].
type Event struct {
	Position uint64 // the keyspace's version that the event took; positions rise, and may leave numbers out
	Time     int64  // Call.Time as it was given to Append; package service gives its lease clock
	Topic    string
	Value    []byte
}

// The limits of an [Event].
const (
	MaxTopicBytes = 128
	MaxEventBytes = 256 << 10 // of its value
)

// EventLog keeps the events and the version of a keyspace in the rows whose keys begin with the
// byte Prefix. The machine must not write such rows itself.
//
// Positions and versions are one sequence: each event takes the next version, and so does each write
// without events. Every operation that writes must therefore call [EventLog.Append] or [EventLog.Advance].
// A client that has read at version v then learns of every later event by following from v+1.
//
// Events stay until the machine calls [EventLog.Compact].
type EventLog struct {
	Prefix byte
	// Since is needed only by a [Versioned] machine whose earlier release was no [Publisher]. It is the first version of
	// its logic that uses the log. Before that is enabled, replicas serve no events, and so agree with that release.
	Since int
}

// compactEvents bounds the events that one call of Compact deletes, and compactBytes their size.
const (
	compactEvents = 256
	compactBytes  = 1 << 20
)

func (l EventLog) layout() eventrow.Log { return eventrow.Log(l.Prefix) }

func (l EventLog) setHead(rows Rows, h eventrow.Head) { rows.Set(l.layout().HeadKey(), h.Encode()) }

// Version returns the keyspace's version, which is 0 until the first write.
func (l EventLog) Version(rows Rows) uint64 { return l.layout().Head(rows).Version }

// Advance takes the next version for a write without events, and returns it. It writes one row of 33 bytes.
// Of the call, only Floor matters, so Expire may pass the zero value.
func (l EventLog) Advance(rows Rows, call Call) (version uint64) {
	h := l.layout().Head(rows)
	if h.Version == 0 {
		l.skip(rows, &h, max(call.Floor, floorOf(rows)))
	}
	h.Version++
	l.setHead(rows, h)
	return h.Version
}

// floorOf is Call.Floor for Expire, which has no call but may be the first to write to the log.
func floorOf(rows Rows) uint64 {
	if r, ok := rows.(interface{ VersionFloor() uint64 }); ok {
		return r.VersionFloor()
	}
	return 0
}

// Append adds an event at the next version, and returns that position. It fails, and writes nothing, unless
// the topic has 1 to [MaxTopicBytes] bytes and the value at most [MaxEventBytes].
// Of the call, only Time and Floor matter, so Expire may pass Call{Time: time}.
func (l EventLog) Append(rows Rows, call Call, topic string, value []byte) (position uint64, err error) {
	if topic == "" || len(topic) > MaxTopicBytes || len(value) > MaxEventBytes {
		return 0, fmt.Errorf("an event has a topic of 1 to %d bytes and a value of at most %d, not %d and %d",
			MaxTopicBytes, MaxEventBytes, len(topic), len(value))
	}
	row := eventrow.Event{Time: call.Time, Topic: topic, Value: value}.Encode() // value may alias the rows
	position = l.Advance(rows, call)
	rows.Add(l.layout().EventKey(position), row)
	return position, nil
}

// Oldest returns the oldest event that is stored. A [Timed] machine computes from it when to compact.
func (l EventLog) Oldest(rows Rows) (oldest Event, ok bool) {
	l.scan(rows, l.layout().Head(rows), func(e Event) bool {
		oldest, ok = e, true
		oldest.Value = bytes.Clone(e.Value)
		return false
	})
	return oldest, ok
}

func (l EventLog) scan(rows Rows, h eventrow.Head, yield func(Event) bool) {
	rows.Scan(l.layout().EventKey(h.Swept), l.layout().GapsKey(), func(key, row []byte) bool {
		e, ok := l.layout().DecodeEvent(key, row)
		return !ok || yield(Event(e))
	})
}

// Compact deletes the oldest events for as long as expired returns true, but at most 256 or about 1 MiB.
// It reports whether it stopped at that bound. expired must not use the rows or keep the event's value.
// Compact takes no version. A follower that still needs a deleted position gets an error.
func (l EventLog) Compact(rows Rows, expired func(Event) bool) (more bool) {
	h := l.layout().Head(rows)
	var positions []uint64
	size := 0
	l.scan(rows, h, func(e Event) bool {
		if e.Position >= h.First && !expired(e) {
			return false
		}
		if more = len(positions) == compactEvents || size >= compactBytes; !more {
			positions, size = append(positions, e.Position), size+len(e.Value)
		}
		return !more
	})
	if len(positions) == 0 {
		return false
	}
	for _, position := range positions {
		rows.Delete(l.layout().EventKey(position))
	}
	h.Swept = positions[len(positions)-1] + 1
	if h.First = max(h.First, h.Swept); h.First > h.Marked {
		h.Marked = h.Version
	}
	l.setHead(rows, h)
	return more
}

// skip moves a head on to a version, and records that the versions in between belong to a lost history.
func (l EventLog) skip(rows Rows, h *eventrow.Head, next uint64) {
	if next > h.Version+1 {
		gaps := slices.DeleteFunc(l.layout().Gaps(rows), func(g eventrow.Gap) bool { return g.Next < h.First })
		if len(gaps) == eventrow.MaxGaps {
			h.First, gaps = gaps[0].Next+1, gaps[1:]
		}
		rows.Set(l.layout().GapsKey(), append(gaps, eventrow.Gap{Last: h.Version, Next: next}).Encode())
	}
	h.Version = max(h.Version, next)
}

// Bump implements the method of [Bumper]. Unless b.Compact is set, the events stay, and only a
// follower that has seen one of the skipped versions gets an error.
func (l EventLog) Bump(rows Rows, b Bump) {
	h := l.layout().Head(rows)
	if h.Version == 0 { // Call.Floor covers it
		return
	}
	if next := b.Next(h.Version); b.Compact {
		h.Version, h.First = next, next+1
	} else {
		l.skip(rows, &h, next)
	}
	l.setHead(rows, h)
}

// emptyAt returns the head of a log that has no history up to a version.
func emptyAt(version uint64) eventrow.Head {
	return eventrow.Head{Version: version, First: version + 1, Swept: version + 1, Marked: version}
}

// Tombstone implements the method of [Tombstoner]. Every follower of the deleted keyspace gets an error.
func (l EventLog) Tombstone(rows Rows) (key, value []byte) {
	version := l.Version(rows)
	if version == 0 {
		return nil, nil
	}
	return l.layout().HeadKey(), emptyAt(version + 2).Encode() // the jump ends the subscriptions
}

// RestoreRow implements the method of [Restorer]. It stores the machine's own rows as they are. It leaves
// out the backup's events, because followers may have seen others at their positions.
func (l EventLog) RestoreRow(rows Rows, key, value []byte) {
	switch {
	case len(key) == 0 || key[0] != l.Prefix:
		rows.Set(key, value)
	case len(key) == 1:
		rows.Set(l.layout().SavedHeadKey(), value)
	}
}

// FinishRestore implements the method of [Restorer]. The version jumps as in a recovery, and every
// follower of the keyspace gets an error.
func (l EventLog) FinishRestore(rows Rows, call Call) {
	row, _ := rows.Get(l.layout().SavedHeadKey())
	saved := eventrow.DecodeHead(row).Version
	rows.Delete(l.layout().SavedHeadKey())
	version := max(max(l.Version(rows), saved, call.Floor)+2, BumpTarget(call.Time))
	l.setHead(rows, emptyAt(version))
}

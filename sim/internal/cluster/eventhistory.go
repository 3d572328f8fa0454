package cluster

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/lab/bulletin"
	"github.com/tagma-db/tagma/internal/state/events"
	"github.com/tagma-db/tagma/machine"
)

// bulletinMachine returns a bulletin.Machine for a run.
func bulletinMachine() *custom {
	return &custom{
		reference: servedBulletin{},
		tapped:    func(t tap) machine.Machine { return tappedBulletin{tap: t} },
		write: func(unique int64) []byte {
			return bulletin.Op{Verb: bulletin.Post, Topic: probeTopic, N: 1, Unique: unique}.Encode()
		},
		read: func(unique int64) []byte {
			return bulletin.Op{Verb: bulletin.Count, Topic: probeTopic, Unique: unique}.Encode()
		},
	}
}

// servedBulletin also answers the reads that a replica answers in its machine's place.
type servedBulletin struct{ bulletin.Machine }

func (m servedBulletin) Read(rows machine.Rows, call machine.Call) ([]byte, uint64, bool) {
	return events.Read(m.Machine, rows, call)
}

type tappedBulletin struct {
	bulletin.Machine
	tap tap
}

func (m tappedBulletin) Execute(rows machine.Rows, call machine.Call) []byte {
	return m.tap.execute(m.Machine, rows, call)
}

func (m tappedBulletin) FinishRestore(rows machine.Rows, call machine.Call) {
	m.tap.finishRestore(m.Machine, rows, call)
}

// eventHistory is what has really happened in a keyspace of a bulletin.Machine. It follows from the
// executed operations, and takes nothing from the rows of the event log but the version after a break.
type eventHistory struct {
	space     *keyspace
	version   uint64
	events    []machine.Event // ascending, of all histories
	breaks    []historyBreak  // ascending
	compacted uint64          // the last position whose event a compaction may have deleted

	bans       map[auth.PublicKey]uint64 // the version from which a key is certainly banned from probeTopic
	everBanned map[auth.PublicKey]bool   // it has been banned at some time
}

// historyBreak is a restore or a deletion.
type historyBreak struct{ before, after uint64 }

// executed follows an operation, and returns its step, if it has one.
func (h *eventHistory) executed(x execution) (steps []string) {
	if x.restored {
		return []string{"keyspace restored"}
	}
	switch op, _ := bulletin.Decode(x.Op); op.Verb {
	case bulletin.Count:
	case bulletin.Post:
		for number := bulletin.Number(x.result) - uint64(op.N) + 1; number <= bulletin.Number(x.result); number++ {
			h.version++
			value := append(binary.BigEndian.AppendUint64(nil, number), op.Value...)
			h.events = append(h.events, machine.Event{Position: h.version, Time: x.Time, Topic: op.Topic, Value: value})
		}
		steps = []string{"events posted"}
	case bulletin.Compact:
		if old := h.between(0, h.version-min(h.version, uint64(op.N))); len(old) > 0 {
			h.compacted = max(h.compacted, old[len(old)-1].Position)
		}
		h.version, steps = h.version+1, []string{"events compacted"}
	case bulletin.Ban:
		h.version, steps = h.version+1, []string{"follower banned"}
		h.bans[auth.PublicKey(op.Value)], h.everBanned[auth.PublicKey(op.Value)] = h.version, true
	default:
		h.version++
	}
	h.space.w.require(h.version == h.space.revision(), "events: %s is at version %d, but its writes and events make %d", h.space.name, h.space.revision(), h.version)
	return steps
}

// restarted follows a restore or a deletion. No backup has a ban.
func (h *eventHistory) restarted() {
	b := historyBreak{h.version, h.space.revision()}
	h.space.w.require(b.after > b.before, "I14: the version of %s went from %d to %d", h.space.name, b.before, b.after)
	h.version, h.breaks = b.after, append(h.breaks, b)
	clear(h.bans)
}

// between returns the events after one position, up to another.
func (h *eventHistory) between(after, upTo uint64) []machine.Event {
	return slices.DeleteFunc(slices.Clone(h.events), func(e machine.Event) bool { return e.Position <= after || e.Position > upTo })
}

// breaksIn reports whether a follower would cross a break on its way from one version to another.
func (h *eventHistory) breaksIn(after, upTo uint64) bool {
	return slices.ContainsFunc(h.breaks, func(b historyBreak) bool { return after < b.after && upTo > b.before })
}

// check requires that a follower gets exactly its events after one position, up to another.
func (h *eventHistory) check(x *eventFollower, got []machine.Event, after, upTo uint64) {
	w := h.space.w
	w.require(upTo <= h.version, "events: %v is told of version %d, which does not exist", x, upTo)
	w.require(!h.breaksIn(after, upTo), "events: %v goes from version %d to %d, although its history was replaced", x, after, upTo)
	want := slices.DeleteFunc(h.between(after, upTo), func(e machine.Event) bool { return !slices.Contains(x.topics, e.Topic) })
	w.require(slices.EqualFunc(got, want, func(a, b machine.Event) bool {
		return a.Position == b.Position && a.Time == b.Time && a.Topic == b.Topic && bytes.Equal(a.Value, b.Value)
	}), "events: after version %d and up to %d, %v gets %d events that are not its %d", after, upTo, x, len(got), len(want))
	if since, banned := h.bans[x.c.key]; banned && len(got) > 0 {
		w.require(got[len(got)-1].Position < since, "access: %v gets an event after its ban at version %d", x, since)
	}
}

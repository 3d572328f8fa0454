package group

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// RowSplit is the row of Env.Control in which package host keeps the progress of a split. A recovered
// group starts without it, and then deletes the unfinished copies.
const RowSplit = 0x1b

// Split returns the split that is to be carried out, if any, and the number of its task.
func (s *State) Split() (split directory.Split, number uint64, ok bool) {
	task, pending := s.Task()
	if !pending || !s.has(protocol.Splits) {
		return nil, 0, false
	}
	split, ok = task.Split()
	return split, task.Number, ok
}

// MaySplit reports whether the group can find names for new shards, and give them clocks.
func (s *State) MaySplit() bool {
	return s.Served().Size() >= directory.MinSplitSpace && len(s.spans) < maxSpans/2
}

// Inherit gives a new keyspace the clocks of the one whose leases it will take over [I14]. The
// group must serve both, and no other keyspace may have the heir's position.
func (s *State) Inherit(e *Env, heir, from []byte) {
	at := directory.Position(heir)
	only := directory.Ranges{{Lo: at, Hi: at + 1}}
	inherit := func(list spans) (_ spans, changed bool) {
		clock, _ := list.at(directory.Position(from))
		if own, _ := list.at(at); own != clock {
			return list.without(only).with(spans{{only[0], clock}}), true
		}
		return list, false
	}
	if served, changed := inherit(s.spans); changed {
		s.setSpans(e, served)
	}
	if floors, changed := inherit(s.floors); changed {
		s.setFloors(e, floors)
	}
}

// Switched makes the slot a checkpoint, so that verified reads find the new shards at once.
// A running scan starts again, because it could count both the shard and its children, or neither.
func (s *State) Switched() {
	s.publish()
	if x := &s.survey; x.scanning && s.has(protocol.SharedQuotas) {
		x.cursor, x.next = wire.Digest{}, directory.LoadReport{Number: x.next.Number, Basis: x.next.Basis}
	}
}

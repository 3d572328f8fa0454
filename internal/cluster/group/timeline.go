package group

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

const (
	// setBackBounds is how many time bounds a clock must be behind the group before its
	// member calls it set back. Correct clocks and a lying primary account for two.
	setBackBounds = 4
	// maxRunning keeps sums of times from overflowing, whatever the source of a move claims.
	maxRunning = 1 << 60
)

// timeline keeps a group's running time, on which lease clocks, statements and timeouts
// run. It never goes back, and equals agreed time until the clocks are set back. Agreed
// time then stands still, while running time goes on as the batches' time plus a skew.
//
// Only a quorum's statements raise the skew. If old batch times did, a primary could gain
// time with every batch that it delays, and end leases early.
type timeline struct {
	running     int64 // as of the last slot; 0 while it equals agreed time
	skew        int64
	corrections uint64
	spare       codec.Spare
}

func (t *timeline) Code(c *codec.Coder) {
	codec.Numbers(c, &t.running, &t.skew)
	codec.Numbers(c, &t.corrections)
	t.spare.Code(c)
}

// has reports whether a feature is in force. Both groups of a move then follow its rules,
// because a target waits for the policy of the seal.
func (s *State) has(f protocol.Feature) bool { return protocol.Has(s.Policy.Protocol, f) }

// Running returns the running time of the last slot that began, given its agreed time.
func (s *State) Running(agreed int64) int64 { return max(agreed, s.timeline.running) }

// WallTime returns when the members' clocks reach a running time; 0 for 0.
func (s *State) WallTime(running int64) int64 {
	return max(min(running, 1), running-s.timeline.skew)
}

// running returns the running time at e.Present.
func (s *State) running(e *Env) int64 { return max(s.Running(e.Time), e.Present+s.timeline.skew) }

// now returns what the members' clocks show, as far as the group knows.
func (s *State) now(e *Env) int64 { return s.running(e) - s.timeline.skew }

// edit opens the directory.
func (s *State) edit(e *Env) *directory.Directory {
	return directory.Edit(e.Control, s.now(e)).WithHistory().ForWholeKeyspaces(e.WholeKeyspaces)
}

func (s *State) setRunning(e *Env, running int64) {
	s.timeline.running = running
	e.Control.Set([]byte{rowTimeline}, codec.Encode(&s.timeline))
}

// ClockStatement returns the statement that the author's clock was set back. Standing
// says whether that is so.
func (s *State) ClockStatement() control.Statement {
	return control.NewStatement(control.TopicClock, 0, s.timeline.corrections+1, nil)
}

// setBack reports whether e.Present is far behind the group.
func (s *State) setBack(e *Env) bool {
	return s.has(protocol.ClockRecovery) && s.now(e) > e.Present+setBackBounds*e.Epoch.Config.Params.TimeBound
}

// correctClock lets running time go on. It waits one time bound, in case the primary has
// dated this batch early.
func (s *State) correctClock(e *Env, d *directory.Directory) {
	running := s.running(e)
	s.timeline.skew = running - e.Present - e.Epoch.Config.Params.TimeBound
	s.timeline.corrections++
	s.setRunning(e, running)
	if s.publish(); s.Group == 0 {
		d.SetBack(s.now(e))
	}
}

// skipTo raises running time to that of a move's source, in whose terms the moved entries
// of the due index are. The lease clocks here keep their readings. Their entries fall due
// early, which only corrects them.
func (s *State) skipTo(e *Env, running int64) {
	gap := min(running, maxRunning) - s.running(e)
	if gap <= 0 {
		return
	}
	s.spans = slices.Clone(s.spans)
	for i := range s.spans {
		s.spans[i].offset += gap
	}
	running = s.running(e) + gap
	s.timeline.skew += gap
	s.setRunning(e, running)
}

// CallTime returns Call.Time for a keyspace. It is agreed time, unless the keyspace came
// from a group whose agreed time was ahead [I14].
func (s *State) CallTime(keyspace []byte, agreed int64) int64 {
	if len(s.floors) == 0 {
		return agreed
	}
	return s.CallTimeAt(directory.Position(keyspace), agreed)
}

// CallTimeAt is CallTime for the keyspaces at a position.
func (s *State) CallTimeAt(position uint64, agreed int64) int64 {
	clock, _ := s.floors.at(position)
	return clock.At(agreed)
}

// setFloors stores the floors of Call.Time that agreed time has yet to pass.
func (s *State) setFloors(e *Env, floors spans) {
	floors = slices.DeleteFunc(floors, func(x span) bool { return x.floor <= e.Time })
	if len(floors)+len(s.floors) > 0 {
		s.floors = floors
		e.Control.Set([]byte{rowFloors}, codec.Encode(&s.floors))
	}
}

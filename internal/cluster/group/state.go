package group

import (
	"bytes"
	"cmp"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/machine"
)

// First bytes of the rows of the cluster keyspace. Lower ones belong to package host,
// and those from directory.FirstKey to the directory.
const (
	rowRetired    = 2 // key 32: a member's key that protocol 1 retired
	rowRecord     = 0x10
	rowSpans      = 0x11
	rowPolicy     = 0x12
	rowStatements = 0x13 // subject
	rowSurvey     = 0x14 // this and the next three exist from protocol 3 on
	rowReport     = 0x15
	rowLoads      = 0x16 // group 8: its last report, in group 0
	rowRecorded   = 0x17 // group 8: the number of that report; alone: State.Recordings
	rowTimeline   = 0x18 // this and the next two exist from protocol 3 on
	rowFloors     = 0x19
	rowPace       = 0x1a
	rowPage       = 0x20 // page 8: not yet acknowledged or, at the target, not yet imported
	rowDirty      = 0x21 // key of a row that changed after it was copied: its size
	rowPartial    = 0x22 // the pages so far of a chunk that takes several
	rowDebt       = 0x23 // keyspace hash 32 | client 32: bytes
	rowMoveEnd    = 0x24
	rowRotations  = 0x31 // node 8: its rotationRequest, in group 0 from protocol 6 on
)

// Env is what the state sees of its replica. Outside a slot it is only read.
type Env struct {
	Control  machine.Rows // of the cluster keyspace
	All      machine.Rows // of all keyspaces; a key begins with the keyspace's SHA-256
	Sizes    Sizer
	Names    Namer
	Epoch    directory.Epoch
	Seq      uint64
	Time     int64 // agreed time
	Present  int64 // the batch's own time, which agreed time may be ahead of; outside a slot, the local clock
	Protocol int   // version under which the slot executes
	Verifier auth.Verifier

	MachineVersion int  // like Protocol
	WholeKeyspaces bool // the machine is no machine.GrantEnforcer
}

// record is the part of the state that fits one small row.
type record struct {
	cluster   wire.Digest
	Group     uint64
	Status    directory.Status
	Orders    directory.Orders
	Summary   directory.Summary
	SeqOffset uint64 // added to Call.Seq, so that it rises across moves
	closing   uint64 // the step that has ended the epoch, until the next one orders a slot
	savedAt   int64
	move      transfer
}

func (r *record) Code(c *codec.Coder) {
	codec.Hash(&r.cluster, c)
	codec.Numbers(c, &r.Group, &r.SeqOffset, &r.closing)
	codec.Numbers(c, &r.savedAt)
	r.Status.Code(c)
	r.Orders.Code(c)
	r.Summary.Code(c)
	r.move.Code(c)
}

// State is the decoded control state. It always equals what Load would read between
// slots. Callers must not change its fields.
type State struct {
	record
	Policy *directory.Policy
	Report directory.LoadReport // its last; Number 0: none

	survey     survey
	recordings counter
	lastPart   counter
	holds      holds
	rollbacks  rollbacks
	restoreBy  int64 // in group 0: directory.Directory.RestoreDeadline

	spans    spans
	floors   spans // of Call.Time, in ranges that came from a group whose agreed time was ahead
	timeline timeline
	pace     pace
	sizer    pageSizer
	skipped  versionFloor
	stamped  stampedSince
	founding *directory.Founding // not nil until the first slot has written the rows
	slot     slot
}

// slot is what the current slot has done.
type slot struct {
	Outcome
	jump   Jump
	acked  bool
	writes []write // to moving rows
	payer  []byte  // the key of the debt that writes are billed to now, or nil
}

// Outcome tells the host what a slot has changed.
type Outcome struct {
	Touched  bool                     // anything at all
	Boundary bool                     // something that others wait to see certified
	Next     *placement.Configuration // not nil if the epoch ends
}

// Load reads the state. Rows of no group or of another one, as after a recovery,
// give the state that the next slot will found.
func Load(e *Env, f *directory.Founding) *State {
	s, cfg := &State{Policy: &directory.Policy{}}, e.Epoch.Config
	read(e, rowTimeline, &s.timeline)
	read(e, rowFloors, &s.floors)
	read(e, rowVersionFloor, &s.skipped)
	read(e, rowStamped, &s.stamped)
	if read(e, rowRecord, &s.record) && read(e, rowSpans, &s.spans) && s.cluster == cfg.Cluster && s.Group == cfg.Group && read(e, rowPolicy, s.Policy) {
		read(e, rowPace, &s.pace)
		read(e, rowPageSize, &s.sizer)
		read(e, rowSurvey, &s.survey)
		read(e, rowReport, &s.Report)
		read(e, rowRecorded, &s.recordings)
		read(e, rowLastPart, &s.lastPart)
		read(e, rowHolds, &s.holds)
		read(e, rowRollback, &s.rollbacks)
		s.findEarlyPages(e)
		s.restoreBy = s.edit(e).RestoreDeadline()
		return s
	}
	ranges := f.Ranges(cfg.Group)
	s.record = record{cluster: cfg.Cluster, Group: cfg.Group, Status: f.FirstStatus(cfg.Epoch), SeqOffset: s.SeqOffset}
	s.Policy, s.founding, s.spans = &f.Policy, f, s.spans.cover(ranges)
	return s
}

func read(e *Env, row byte, v codec.Value) bool {
	raw, ok := e.Control.Get([]byte{row})
	if ok {
		codec.MustDecode(raw, v)
	}
	return ok
}

// found replaces whatever the cluster keyspace holds by the first control state.
func (s *State) found(e *Env) {
	var stale [][]byte
	retired, upgrade, copyRate := directory.RetiredKeys(e.Control), s.edit(e).Upgrade(), s.edit(e).CopyRate()
	restore, extension := s.edit(e).Restore(), s.edit(e).Extension()
	names := directory.ClientNames(e.Control)
	var inherited *directory.Inheritance
	if s.Group == 0 && protocol.Has(e.Protocol, protocol.InheritedPlacement) {
		inherited = s.edit(e).Inheritance()
	}
	e.Control.Scan([]byte{rowRetired}, nil, func(key, _ []byte) bool {
		if s.Group == 0 && (directory.InHistory(key) || directory.InProofs(key)) { // they outlive a restore
			return true
		}
		if stale = append(stale, bytes.Clone(key)); key[0] == rowRetired {
			retired = append(retired, auth.PublicKey(key[1:]))
		}
		return true
	})
	for _, key := range stale {
		e.Control.Delete(key)
	}
	s.setSpans(e, s.spans)
	s.setFloors(e, s.floors)
	s.skipped.write(e)
	s.stamped.write(e)
	e.Control.Set([]byte{rowPolicy}, codec.Encode(s.Policy))
	if s.Group == 0 {
		d := s.edit(e)
		d.Found(s.founding, &e.Epoch, retired)
		d.InheritUpgrade(upgrade, e.Protocol, copyRate)
		raised := d.InheritMachineVersion(e.MachineVersion)
		d.InheritRestore(restore)
		d.InheritExtension(extension)
		d.Inherit(inherited)
		d.InheritNames(names)
		s.Summary.Directory, _ = d.Commit()
		if upgrade != nil || raised || extension.Extended() {
			s.setPolicy(e, codec.Encode(d.Policy()))
		}
		if restore != nil {
			s.setOrders(e, d.Group(0).Orders)
		}
	}
	s.founding = nil
}

// Begin starts a slot.
func (s *State) Begin(e *Env) {
	if s.founding != nil {
		s.found(e)
	}
	if s.timeline.running != 0 {
		s.setRunning(e, s.running(e))
	}
	if s.closing != 0 {
		s.Status.Epoch, s.Status.Step, s.closing = e.Epoch.Config.Epoch, s.closing, 0
		s.report()
		s.syncDirectory(e, s.edit(e))
	}
	s.expireRestore(e)
}

// Task returns the task that is to be carried out, if any.
func (s *State) Task() (directory.Task, bool) {
	return s.Orders.Task, s.Orders.Task.Number > s.Status.Task
}

// Worked notes a step of the task.
func (s *State) Worked(done bool) {
	if s.slot.Touched = true; done {
		s.Status.Task = s.Orders.Task.Number
		s.report()
	}
}

// End finishes a slot, after every other write to the rows. mayEnd says that the batch
// has a cluster request; the core lets no other slot end an epoch.
func (s *State) End(e *Env, mayEnd bool) Outcome {
	s.raiseStamped(e, 0)
	s.advanceMove(e)
	if s.slot.Boundary {
		s.syncDirectory(e, s.edit(e))
	}
	s.advanceSurvey(e)
	if step := s.Step(); mayEnd && step != nil && step.Urgent {
		s.closeEpoch()
	}
	if s.slot.Touched {
		s.savedAt = e.Present
		e.Control.Set([]byte{rowRecord}, codec.Encode(&s.record))
	}
	out := s.slot.Outcome
	s.slot = slot{}
	return out
}

// Due returns the time of the members' clocks at which a slot is needed even without a request, or 0.
func (s *State) Due() int64 {
	if _, working := s.Task(); working {
		return max(s.savedAt, 1)
	}
	return s.DueBesideTask()
}

// DueBesideTask is Due for a group whose task has nothing to do.
func (s *State) DueBesideTask() int64 {
	due := s.changeDue()
	return min(cmp.Or(due, s.restoreBy), cmp.Or(s.restoreBy, due))
}

// changeDue is Due for moves, changes of members and surveys.
func (s *State) changeDue() int64 {
	switch phase := s.Status.Phase; {
	case s.closing != 0, phase == directory.Cleaning, phase == directory.Sending && len(s.move.pages) == 0,
		phase == directory.Sending && s.has(protocol.PacedMoves) && s.mayCut(), s.mayImport(), s.survey.scanning:
		return max(s.savedAt, 1)
	case phase == directory.Sending:
		return s.WallTime(s.deadline())
	case phase == directory.Arrived && s.Policy.Number >= s.move.seal.policy:
		return max(s.savedAt, s.move.seal.time)
	}
	return 0
}

func (s *State) publish() { s.slot.Touched, s.slot.Boundary = true, true }

// report numbers a changed status.
func (s *State) report() {
	s.Status.Number++
	s.publish()
}

func (s *State) setSpans(e *Env, served spans) {
	s.spans, s.Summary.Served = served, served.ranges().Digest()
	e.Control.Set([]byte{rowSpans}, codec.Encode(&s.spans))
	s.publish()
}

func (s *State) setPolicy(e *Env, raw []byte) {
	s.Policy = &directory.Policy{}
	codec.MustDecode(raw, s.Policy)
	e.Control.Set([]byte{rowPolicy}, raw)
	quiet := s.Group != 0 && s.Status.Number != 0 && s.Policy.Quiet(s.Status.Policy)
	s.Status.Policy, s.slot.Touched = s.Policy.Number, true
	if !quiet {
		s.report()
	}
}

// changePolicy ignores a change of another policy than the group's. The members then state a new one.
func (s *State) changePolicy(e *Env, raw []byte) {
	var x directory.PolicyChange
	if codec.MustDecode(raw, &x); x.Base == s.Policy.Number {
		s.setPolicy(e, codec.Encode(s.Policy.After(&x)))
	}
}

func (s *State) setOrders(e *Env, o directory.Orders) {
	s.Orders = o
	s.publish()
	s.followMove(e)
	if step := s.Step(); step != nil && step.Drop {
		s.Status.Step = step.Number
		s.report()
	}
}

// Step returns the change of members that the group has yet to decide on, or nil.
func (s *State) Step() *directory.Step {
	if step := &s.Orders.Step; step.Pending() && step.Number > s.Status.Step && s.closing == 0 {
		return step
	}
	return nil
}

// closeEpoch takes the step. It is reported only from the next epoch, so the leaver
// keeps its replica until the others have shown that they can do without it.
func (s *State) closeEpoch() {
	s.closing, s.slot.Next = s.Orders.Step.Number, s.Orders.Step.Next.Members
	s.publish()
}

// Learner reports whether a key belongs to the configuration that is being prepared.
func (s *State) Learner(key auth.PublicKey) bool { return s.Orders.Step.Next.Of(key) >= 0 }

// Served returns the ranges that the group serves.
func (s *State) Served() directory.Ranges { return s.spans.ranges() }

// Serves reports whether the group serves a keyspace, and returns its lease clock.
func (s *State) Serves(keyspace []byte) (Clock, bool) {
	if len(s.spans) == 1 && s.spans[0].Hi-s.spans[0].Lo == directory.Space {
		return s.spans[0].Clock, true
	}
	return s.spans.at(directory.Position(keyspace))
}

// ServesPosition reports whether the group serves the keyspaces at a position.
func (s *State) ServesPosition(position uint64) bool {
	_, served := s.spans.at(position)
	return served
}

package directory

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Group is the row of one group.
type Group struct {
	ID     uint64
	Origin Origin
	Seats  Seats  // of the newest epoch that is known to have ordered a slot
	Offset uint64 // message.Config.Offset of that epoch
	Want   []int  // the nodes that it should end up on; nil: those of Seats
	Ranges Ranges // that it owns
	Orders Orders
	Status Status // the last that it reported; Number 0: none

	Merging   bool   // it gives its ranges to other groups, and is then retired
	Successor uint64 // the ID that Condemn has reserved for its replacement; 0: it is not condemned
	LostFrom  uint64 // the group that it has replaced, if writes may have been lost; otherwise 0. It stays, because clients may return at any time.
}

// Code implements codec.Value.
func (g *Group) Code(c *codec.Coder) {
	codec.Numbers(c, &g.ID, &g.Offset, &g.Successor, &g.LostFrom)
	g.Origin.Code(c)
	g.Seats.Code(c)
	codec.List(c, &g.Want, quorum.MaxN, codec.Number)
	g.Ranges.Code(c)
	g.Orders.Code(c)
	g.Status.Code(c)
	c.Bools(&g.Merging)
}

// Config returns the recorded epoch as a client needs it, given any configuration of the cluster.
func (g *Group) Config(cluster *message.Config) *message.Config {
	return &message.Config{Cluster: cluster.Cluster, Params: cluster.Params, Group: g.ID, Epoch: g.Seats.Members.Epoch, Offset: g.Offset, Members: g.Seats.Members.Keys()}
}

// Resizing reports whether a change of members is under way.
func (g *Group) Resizing() bool { return g.Want != nil || g.Orders.Step.Pending() }

// Busy reports whether the group cannot start a move now, or under protocol 2 a task.
func (g *Group) Busy() bool {
	return g.Condemned() || g.Status.Number == 0 || g.Orders.Move.Number != 0 || g.Orders.Task.Number > g.Status.Task
}

// Involved returns the nodes that have or will get a seat, ascending. g may be nil.
func (g *Group) Involved() []int {
	if g == nil {
		return nil
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(g.Seats.Nodes, g.Orders.Step.Next.Nodes, g.Want))))
}

// Origin is a group's first epoch, from which its closings can be verified.
type Origin struct {
	Members *placement.Configuration
	Base    message.Checkpoint // zero unless it started from a recovered state
	// Protocol is the version of its first slot, which was in force when the group was created. It is 0 if that
	// was before protocol.OriginVersions, and in a group of the genesis or with a Base, which name their version.
	Protocol int
}

// Code implements codec.Value. An empty list of members, which older builds refuse, announces a Protocol.
func (o *Origin) Code(c *codec.Coder) {
	var leading *placement.Configuration
	if o.Protocol == 0 {
		leading = o.Members
	}
	if codeMembers(&leading, c); leading == nil {
		codec.Numbers(c, &o.Protocol)
		c.Require(protocol.Has(o.Protocol, protocol.OriginVersions) && o.Protocol <= protocol.Newest)
		codeMembers(&o.Members, c)
	} else if c.Reading() {
		o.Members = leading
	}
	c.Require(o.Members != nil)
	codeBase(&o.Base, c)
}

// FirstProtocol returns the version with which a group starts in a cluster whose genesis has another.
// Any later version reaches it with the policy, before it serves a keyspace.
func (o Origin) FirstProtocol(genesis int, group uint64) int {
	if group == 0 {
		return genesis
	}
	return max(o.Protocol, genesis, protocol.Directory.Since())
}

// Epoch returns the first epoch of a group, given any configuration of the cluster.
func (o Origin) Epoch(cluster *message.Config, group uint64) *Epoch {
	return &Epoch{Members: o.Members, Config: &message.Config{Cluster: cluster.Cluster, Params: cluster.Params, Group: group, Members: o.Members.Keys(), Base: o.Base}}
}

// Seats is a configuration with the node in each seat.
type Seats struct {
	Members *placement.Configuration
	Nodes   []int // by seat
}

// Code implements codec.Value.
func (s *Seats) Code(c *codec.Coder) {
	codeMembers(&s.Members, c)
	codec.List(c, &s.Nodes, quorum.MaxN, codec.Number)
}

// Of returns the seat of a key, or -1.
func (s Seats) Of(key auth.PublicKey) int {
	if s.Members == nil {
		return -1
	}
	return slices.IndexFunc(s.Members.Nodes, func(n placement.Node) bool { return n.Key == key })
}

// Size returns the number of seats.
func (s Seats) Size() quorum.Size { return quorum.Size(len(s.Nodes)) }

func codeMembers(members **placement.Configuration, c *codec.Coder) {
	var raw []byte
	if *members != nil {
		raw = (*members).Encode()
	}
	if c.Bytes(&raw, message.MaxConfiguration); c.Reading() && raw != nil {
		var err error
		*members, err = placement.Decode(raw)
		c.Require(err == nil)
	}
}

// Orders are what the directory asks of a group. A group may skip numbers.
type Orders struct {
	Number uint64 // rises with each change
	Step   Step
	Move   Move
	Task   Task
}

// Code implements codec.Value.
func (o *Orders) Code(c *codec.Coder) {
	codec.Numbers(c, &o.Number, &o.Step.Number, &o.Task.Number)
	o.Step.Next.Code(c)
	c.Bools(&o.Step.Urgent, &o.Step.Drop)
	o.Move.Code(c)
	codec.Enum(c, &o.Task.Kind, taskKindEnd)
	c.Bytes(&o.Task.Keyspace, message.MaxKeyspace)
}

// Step is a change of one seat.
type Step struct {
	Number uint64
	Next   Seats // zero once the group has answered
	Urgent bool  // the seat is not working, so do not wait for a learner
	Drop   bool  // abandon the step if the epoch has not closed yet
}

// Pending reports whether the directory waits for the group's answer.
func (s *Step) Pending() bool { return s.Next.Members != nil }

// Move transfers ranges between two groups. Both have it in their Orders.
type Move struct {
	Number         uint64 // 0: none
	Source, Target uint64
	Ranges         Ranges
	Stage          Stage
	Started        int64 // agreed time of group 0
	// SourceLost says that the source is condemned, so the target cancels unless it has the last page. To a sealed
	// source whose move is cancelled, it says that its copy may be outdated, so the versions in it must jump.
	SourceLost bool
}

// Code implements codec.Value.
func (m *Move) Code(c *codec.Coder) {
	codec.Numbers(c, &m.Number, &m.Source, &m.Target)
	m.Ranges.Code(c)
	codec.Enum(c, &m.Stage, stageEnd)
	codec.Numbers(c, &m.Started)
	c.Bools(&m.SourceLost)
}

// Stage is the directory's record of a move.
type Stage uint8

// Stages.
const (
	Copying    Stage = iota
	Cancelling       // the source cancels unless it has sealed
	Cancelled        // the target deletes its copy
	Moved            // the target owns the ranges; the source deletes its copy
	stageEnd
)

func (s Stage) String() string { return [...]string{"copying", "cancelling", "cancelled", "moved"}[s] }

// Phase is a group's own record of its last move.
type Phase uint8

// Phases.
const (
	Clean     Phase = iota
	Sending         // source: serves and copies
	Sealed          // source: has stopped serving
	Aborted         // source: will never seal; target: will never open
	Receiving       // target
	Arrived         // target: has the last page, and waits for its time and policy
	Open            // target: serves
	Cleaning        // deletes what the move has left behind
	phaseEnd
)

func (p Phase) String() string {
	return [...]string{"clean", "sending", "sealed", "aborted", "receiving", "arrived", "open", "cleaning"}[p]
}

// Copies reports whether a group in this phase sends or receives the pages of a move.
func (p Phase) Copies() bool { return p == Sending || p == Sealed || p == Receiving }

// Task is an operator's change to one keyspace. It never overlaps with a move of that keyspace.
// It may also stand for a Split or a RestoreTask.
type Task struct {
	Number   uint64
	Kind     TaskKind
	Keyspace []byte
}

// TaskKind says what a Task does.
type TaskKind uint8

// Kinds of tasks.
const (
	ResetAccess TaskKind = iota
	DeleteKeyspace
	taskKindEnd
)

// Status is what a group reports to the directory. Number counts its reports, so two statuses of one group with the
// same Number are equal, except in Policy: a group can take a new policy without reporting it. See Policy.Quiet.
type Status struct {
	Number uint64
	Epoch  uint64 // in which it has ordered a slot
	Step   uint64 // the last that it has carried out or dropped
	Policy uint64
	Task   uint64 // the last that it has finished
	Move   uint64
	Phase  Phase // of that move
}

// Code implements codec.Value.
func (s *Status) Code(c *codec.Coder) {
	codec.Numbers(c, &s.Number, &s.Epoch, &s.Step, &s.Policy, &s.Task, &s.Move)
	codec.Enum(c, &s.Phase, phaseEnd)
}
